package daemon

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"path/filepath"

	"github.com/quorate/quorate/internal/agent"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/announce/vrrpspeaker"
	"github.com/quorate/quorate/internal/cluster"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/daemon/shadow"
	"github.com/quorate/quorate/internal/daemon/shadow/observer"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/token"
	"github.com/quorate/quorate/vipctl/kernel"
)

const (
	// shadowSuffix is appended to the cluster name in shadow mode, so that shadow nodes and real
	// nodes reject each other.
	shadowSuffix = "-shadow"
	// maxClusterNameLen is the maximum length of a cluster name, as enforced by package config.
	maxClusterNameLen = 63
)

// Shadow is like Run, but the node only makes decisions and does not act on them. It changes no
// address, route, rule, interface or setting of this host, and sends nothing for any VIP, only
// cluster traffic to the other shadow nodes. It observes VRRP adverts and the host's addresses, and
// returns a report of its observations. Options.Reload is ignored. Options.Links must omit the
// VIPs, which are already on this host.
func Shadow(ctx context.Context, opt Options) (shadow.Report, error) {
	file := opt.Config
	opt.Config = ShadowConfig(file)
	opt.Log = opt.Log.With("shadow", true)
	n := newShadowNode(opt)
	var err error
	if opt.Config.Election == config.ElectVRRP {
		err = newShadowStandalone(n).run(ctx)
	} else {
		err = newShadowMember(n, file).run(ctx)
	}
	return n.observer.Report(), err
}

// ShadowConfig derives the configuration of a shadow node from base. The shadow has its own cluster
// name, socket and data directory, and no HTTP listener, FIFO or witness, which other systems
// depend on.
func ShadowConfig(base *config.Config) *config.Config {
	c := *base
	c.Socket += ".shadow"
	c.HTTP = ""
	c.FIFO = ""
	if c.Election == config.ElectVRRP {
		return &c
	}
	c.Cluster += shadowSuffix
	if len(c.Cluster) > maxClusterNameLen {
		sum := sha256.Sum256([]byte(base.Cluster))
		tail := "-" + hex.EncodeToString(sum[:4]) + shadowSuffix
		c.Cluster = base.Cluster[:maxClusterNameLen-len(tail)] + tail
	}
	c.DataDir = filepath.Join(c.DataDir, "shadow")
	// Use no shared witness: it would keep the registration of this temporary, observe-only cluster
	// after the cluster is gone.
	c.Witness = token.Witness{}
	return &c
}

// A shadowNode is a node whose observer records the agent's actions instead of carrying them out.
type shadowNode struct {
	*node
	observer *observer.Observer
}

func newShadowNode(opt Options) *shadowNode {
	n := newNode(opt)
	n.admin.Shadow = true
	return &shadowNode{node: n, observer: observer.New(n.cfg, n.document, n.log)}
}

// openObserver initialises the components that can run without changing the host, and returns an
// agent configuration that uses them. speakerConfig has the mode's settings for openSpeaker.
func (n *shadowNode) openObserver(speakerConfig vrrpspeaker.Config) (agent.Config, error) {
	a, err := n.openKernel()
	if err != nil {
		return a, err
	}
	n.kernel.SetVIPFunc(n.isVIP)
	n.macs = host.NewVMACManager(nil, n.tag, n.document, attachNoFence, n.log)
	speakerConfig.OnAdvert = n.observer.OnAdvert
	if err := n.openSpeaker(speakerConfig); err != nil {
		return a, err
	}
	a.Fence = agent.Nop{}
	a.Host = n.observer.Host(host.New(host.Config{Kernel: n.kernel, VMACs: n.macs}))
	a.VRRP = observer.ListenOnly(n.speaker)
	a.Transitions = n.observer
	return a, nil
}

// shadowTasks returns the tasks that every shadowNode runs, including commonTasks.
func (n *shadowNode) shadowTasks() []cluster.Task {
	// quorate only observes, so a removed address belongs to the other failover software.
	onAddressGone := func(a kernel.AddressGone) { n.observer.OnAddressRemoved(a.Link, a.Addr) }
	compare := func(ctx context.Context) { n.observer.Compare(ctx, n.agent, n.kernel) }
	return append(n.commonTasks(nil, onAddressGone),
		cluster.Task{Name: "shadow", Run: cluster.Periodic(observer.CompareInterval, compare)})
}

// A shadowStandalone is a plain VRRP router (election: vrrp) in shadow mode.
type shadowStandalone struct{ *shadowNode }

func newShadowStandalone(base *shadowNode) *shadowStandalone {
	n := &shadowStandalone{base}
	n.describe = n.describeStatus
	return n
}

// run runs the router from startup to shutdown.
func (n *shadowStandalone) run(ctx context.Context) error {
	defer n.closeSockets()
	// A standalone router knows its peers only through adverts, so it treats those of the current
	// failover software as if quorate daemons had sent them.
	a, err := n.openObserver(vrrpspeaker.Config{Post: n.post})
	if err != nil {
		return err
	}
	n.newStandaloneAgent(a)
	if err := n.listenAPI(); err != nil {
		return err
	}
	stopHooks := n.start(ctx)
	defer stopHooks()
	n.log.Info("quorate started in shadow mode: it changes nothing on this host and sends nothing",
		"version", n.opt.Version, "node", n.cfg.Node, "socket", n.cfg.Socket)
	return cluster.RunAgent(ctx, n.agent, n.shadowTasks()...)
}

func (n *shadowStandalone) describeStatus(s *nodestatus.Status) {
	s.VRRPReceived = n.speaker.Counts()
	n.observer.AnnotateStatus(s)
}

// A shadowMember is a node of a shadow cluster.
type shadowMember struct {
	*shadowNode
	membership *membership
}

func newShadowMember(base *shadowNode, file *config.Config) *shadowMember {
	n := &shadowMember{shadowNode: base, membership: newMembership(base.node, file)}
	n.describe = n.describeStatus
	return n
}

// run runs the node from startup to shutdown.
func (n *shadowMember) run(ctx context.Context) error {
	defer n.close()
	if err := n.open(); err != nil {
		return err
	}
	tasks := append(n.shadowTasks(), n.membership.reloadSecretsTask())
	stopHooks := n.start(ctx)
	defer stopHooks()
	n.log.Info("quorate started in shadow mode: it changes nothing on this host and communicates only with other shadow nodes",
		"version", n.opt.Version, "cluster", n.cfg.Cluster, "node", n.cfg.Node, "address", n.cfg.Address,
		"socket", n.cfg.Socket, "data_dir", n.cfg.DataDir)
	return n.member.Run(ctx, tasks...)
}

// open initialises all components and returns the first error.
func (n *shadowMember) open() error {
	if err := n.membership.open(); err != nil {
		return err
	}
	a, err := n.openObserver(vrrpspeaker.Config{Post: n.postExceptAdverts, ServeTime: n.cfg.ServeTime()})
	if err != nil {
		return err
	}
	if err := n.membership.join(a, nil); err != nil {
		return err
	}
	return n.listenAPI()
}

// postExceptAdverts is like post, but drops received adverts. A shadow cluster predicts which node
// would own each group if the current failover software were stopped everywhere, so it must ignore
// that software's adverts.
func (n *shadowMember) postExceptAdverts(ev core.Event) {
	if _, isAdvert := ev.(core.AdvertReceived); !isAdvert {
		n.post(ev)
	}
}

// close releases the resources that open acquired and the tasks did not release.
func (n *shadowMember) close() {
	n.closeSockets()
	n.membership.close()
}

func (n *shadowMember) describeStatus(s *nodestatus.Status) {
	n.membership.describeCluster(s)
	if !isLocal(n.cfg.Address.Addr()) {
		s.NodeAddressMissing = n.membership.nodeAddressProblem()
	}
	s.Settings = n.membership.blockingSettings()
	n.membership.describeSecrets(s)
	s.VRRPReceived = n.speaker.Counts()
	n.observer.AnnotateStatus(s)
}
