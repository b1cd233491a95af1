package daemon

import (
	"cmp"
	"context"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/admin"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/clock"
	"github.com/quorate/quorate/internal/cluster"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/metrics"
	"github.com/quorate/quorate/internal/nodestatus"
)

// An apiBackend implements api.Agent. Most methods come from the embedded components, and Status
// combines information from all of them.
type apiBackend struct {
	n                 *node
	*cluster.Member   // provides Keys and RotateKey; nil with election: vrrp
	admin.Commands    // provides Apply and the other methods of api.Admin
	admin.Diagnostics // provides Doctor
	*admin.Drills     // provides Try
}

func (n *node) backend() apiBackend {
	return apiBackend{n, n.Member, admin.Commands{Node: n.Node}, admin.Diagnostics{Node: n.Node}, n.faults}
}

// Status returns the agent's status, extended with information from the other components.
func (b apiBackend) Status(ctx context.Context) (nodestatus.Status, error) {
	n := b.n
	s, err := n.Agent.Status(ctx)
	if err != nil {
		return s, err
	}
	s.Cluster = cmp.Or(s.Cluster, n.Config.Cluster)
	if n.Member != nil {
		n.Member.Describe(&s)
		s.UnappliedFile, _ = n.drift.compare(n.Member.Raft().State())
	}
	if problems := n.reloader.problems.Load(); problems != nil {
		s.Problems = append(s.Problems, *problems...)
	}
	n.describeHooks(&s)
	s.NodeAddressMissing = n.nodeAddressProblem()
	if n.web != nil {
		s.Problems = append(s.Problems, n.web.Problems()...)
	}
	s.Settings = n.settings.Get(n.Node)
	s.Problems = append(s.Problems, n.otherClusters.Problems()...)
	s.Problems = append(s.Problems, n.bgpProblems()...)
	n.Secrets.Describe(&s, time.Now())
	s.VRRPReceived = n.Speaker.Counts()
	s.Neighbours = n.lan.NeighbourCount()
	n.lan.AnnotateStatus(&s)
	if n.fence != nil {
		s.FenceAttached = n.fence.Kind().String()
		drops, err := n.fence.Drops()
		if err != nil {
			s.Problems = append(s.Problems, err.Error())
		}
		s.FenceDrops = cluster.StringKeys(drops)
	}
	if n.shadow != nil {
		n.shadow.AnnotateStatus(&s)
	}
	// Append these problems, which only repeat other status fields, last. Readers filter them out
	// again by calling DerivedProblems on the final status, so their call must give the same result
	// as this one.
	s.Problems = append(s.Problems, diagnose.DerivedProblems(s)...)
	return s, nil
}

// nodeAddressProblem returns the error that a startup would report if the node address is missing
// from this host, or "" if the address is present. It usually needs no kernel query, because the
// last reconciliation of the host's addresses has already seen the address.
func (n *node) nodeAddressProblem() string {
	if n.isStandalone() || n.host.RecentlyHadAddress(n.Config.Address.Addr().WithZone("")) {
		return ""
	}
	links, err := n.links(fsm.Document{})
	if err != nil {
		return "" // unknown, so report no problem
	}
	if err := config.CheckMember(n.Config, links); err != nil {
		return err.Error()
	}
	return ""
}

// Move assigns a group to the named node.
func (b apiBackend) Move(ctx context.Context, group, node string) error {
	return b.n.Agent.Move(ctx, group, node)
}

// Release makes this node release all of its groups.
func (b apiBackend) Release() { b.n.Agent.Release() }

// VRRP returns the adverts that the speaker has received, combined with the agent's state of each
// group.
func (b apiBackend) VRRP(ctx context.Context) (api.VRRP, error) {
	st, err := b.n.Agent.Status(ctx)
	v := b.n.Speaker.View(clock.Now(), st.VIPs...)
	v.Node = st.Node
	return v, err
}

// metricsSource returns the data sources for the metrics.
func (n *node) metricsSource() metrics.Source {
	s := metrics.Source{Version: n.Version, Status: n.backend().Status, Adverts: n.Speaker.Adverts()}
	if n.Member != nil {
		s.Raft, s.State = n.Member.Raft().Stats, n.Member.Raft().State
		s.Self, s.StartIndex = n.Member.Self().ID, n.Member.Raft().LogAtStart().LastCommand
	}
	return s
}

// transitionListeners passes the state changes of this node's groups to the metrics and the
// operator's hooks.
type transitionListeners struct{ n *node }

// Transition delivers one state change to the metrics, the hooks and the health checks.
func (l transitionListeners) Transition(t core.Transition) {
	if l.n.metrics != nil {
		l.n.metrics.Transition(t)
	}
	l.n.services.hooks.Transition(t)
	l.n.services.checks.SetActive(t.Group, t.To == nodestatus.GroupActive)
}
