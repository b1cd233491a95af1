package daemon

import (
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/admin"
	"github.com/quorate/quorate/internal/agent"
	"github.com/quorate/quorate/internal/cluster"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/paths"
	"github.com/quorate/quorate/vipctl/fence"
)

// A membership holds the components that a node needs to belong to a cluster, in shadow mode too.
type membership struct {
	node             *node
	drift            *driftMonitor
	queues           *queueMonitor
	settings         admin.SettingsCache
	bootstrapProblem config.Problem // see cluster.Config
	// onPathFailure is optional, and must be set before join. See cluster.Config.
	onPathFailure func(own netip.Addr)

	secretsErr error // the last result of Secrets.CheckFiles; only checkRestart uses it

	// open sets the fields below.
	boot    election.BootID
	dir     *raftnode.DataDir
	secrets *cluster.Secrets
}

// newMembership returns the membership of n. file is the configuration as the operator wrote it, which unlike
// that of a shadow node has the witness.
func newMembership(n *node, file *config.Config) *membership {
	problem, _ := config.BootstrapProblem(file)
	m := &membership{node: n, drift: newDriftMonitor(n.cfg), queues: newQueueMonitor(n), bootstrapProblem: problem}
	n.admin.File = m.drift
	return m
}

// open locks the data directory, and reads the node's identity and secrets.
func (m *membership) open() (err error) {
	if err := fence.CheckTimeNamespace(); err != nil {
		return err
	}
	if m.boot, err = host.BootID(); err != nil {
		return err
	}
	if m.dir, err = raftnode.OpenDataDir(m.node.cfg.DataDir); err != nil {
		return err
	}
	m.loadDriftBaseline()
	m.secrets, err = cluster.OpenSecrets(m.node.cfg, m.dir.Instance())
	return err
}

// join opens the cluster ports and the Raft log, and sets the node's member and agent. onNeighbours
// receives the neighbour lists of peers, and may be nil.
func (m *membership) join(a agent.Config, onNeighbours func(from netip.AddrPort, payload []byte)) (err error) {
	n := m.node
	a.Core.Boot = m.boot
	// The peer handler needs the kernel and the agent in n.admin, which listenAPI sets later. That
	// is early enough, because the peer link serves no request before Member.Run.
	n.member, err = cluster.Join(cluster.Config{
		Config:        n.cfg,
		Version:       n.opt.Version,
		Secrets:       m.secrets,
		Dir:           m.dir,
		Agent:         a,
		OnDocument:    m.onDocument,
		OnNeighbours:  onNeighbours,
		OnPathFailure: m.onPathFailure,
		Operator:      admin.PeerHandler{Drills: n.drills},
		Sockets:       paths.HostSockets{},
		HostAddresses: n.hostAddresses,

		BootstrapProblem: m.bootstrapProblem,
	})
	if err != nil {
		return err
	}
	n.agent = n.member.Agent()
	m.queues.measure()
	return nil
}

// close unlocks the data directory, if open has locked it.
func (m *membership) close() {
	if m.dir != nil {
		m.dir.Close()
	}
}

// onDocument is called with the cluster configuration of each new state, before the agent acts on
// that state.
func (m *membership) onDocument(doc fsm.Document) {
	if doc.Revision != m.node.services.revision {
		m.drift.changed.Notify()
	}
	m.node.services.onConfig(doc)
}

// reloadSecretsTask returns the task that picks up a changed cluster key or certificate.
func (m *membership) reloadSecretsTask() cluster.Task {
	return cluster.Task{Name: "key and certificates", Run: m.secrets.ReloadTask(m.node.log)}
}

// describeCluster adds the state of the cluster, and any unapplied edits of the file, to a status.
func (m *membership) describeCluster(s *nodestatus.Status) {
	m.node.member.Describe(s)
	s.UnappliedFile, _ = m.drift.compare(m.node.member.Raft().State())
}

// describeSecrets adds the state of the cluster key and the certificates to a status.
func (m *membership) describeSecrets(s *nodestatus.Status) { m.secrets.Describe(s, time.Now()) }

// blockingSettings returns the host settings that would keep clients from reaching a VIP here.
func (m *membership) blockingSettings() []nodestatus.SettingStatus {
	cfg := *m.node.cfg
	cfg.Witness = m.node.member.Witness() // a reload can change it
	return m.settings.Get(&cfg, m.node.document(), m.node.kernel)
}

// nodeAddressProblem returns the error that a startup would report if the node address is missing
// from this host, or "" if the address is present or the second network replaces it.
func (m *membership) nodeAddressProblem() string {
	links, err := m.node.links(fsm.Document{})
	if err != nil {
		return "" // unknown, so report no problem
	}
	cfg := m.node.cfg.WithSecondAddress(m.node.member.SecondAddress().Addr())
	if err := config.CheckMember(cfg, links); err != nil {
		return err.Error()
	}
	return ""
}
