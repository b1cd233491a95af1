package cluster

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	// duplicateCheckInterval is the minimum time between checks for a duplicate cluster.
	duplicateCheckInterval = 250 * time.Millisecond
	// duplicateQueryTimeout is the time limit for one round of Hello RPCs during a check for a
	// duplicate cluster.
	duplicateQueryTimeout = 500 * time.Millisecond
)

// A duplicateDetector detects other clusters with the same name and key as this one, and decides
// whether this cluster is superseded: whether it must yield to one of them and stop holding VIPs.
type duplicateDetector struct{ *Member }

// watch waits for triggers until ctx is done, and on each one checks whether this cluster must
// yield to a duplicate with the same name and key. Datagrams and gossip only trigger a check and
// are not used as evidence, because they could be replayed.
func (d duplicateDetector) watch(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-d.foreignPeers.leaderSeen:
		}
		if d.raft.State().Formed() {
			d.evaluate(ctx)
		}
		pause := duplicateCheckInterval
		if d.supersededBy.Load() != nil {
			pause = maintenanceInterval
		}
		if !syncx.Sleep(ctx, pause) {
			return nil
		}
	}
}

// triggerIfNeeded triggers a check for a duplicate cluster in two cases. One is that gossip shows
// members of another cluster: they might not know this node's address, so no lease renewal from
// them would trigger the check. The other is that this node has yielded to a duplicate, because the
// rest of its cluster may have resumed service since.
func (d duplicateDetector) triggerIfNeeded() {
	if st := d.raft.State(); st.Formed() && (d.supersededBy.Load() != nil || len(d.otherClusterAddrs(st.Cluster)) > 0) {
		d.foreignPeers.leaderSeen.Notify()
	}
}

// otherClusterAddrs returns the addresses of the gossip members that belong to a cluster other than
// own.
func (d duplicateDetector) otherClusterAddrs(own fsm.ClusterID) (out []netip.AddrPort) {
	for _, m := range d.gossip.Members() {
		if !m.Cluster.IsZero() && m.Cluster != own {
			out = append(out, m.Address)
		}
	}
	return out
}

func (d duplicateDetector) evaluate(ctx context.Context) {
	self, err := d.localHello(ctx)
	if err != nil {
		return // the agent has stopped
	}
	hellos := d.collectHellos(ctx, append(d.otherClusterAddrs(self.ClusterID), d.foreignPeers.all()...), nil)
	isOther := func(h election.Hello) bool {
		return !h.ClusterID.IsZero() && h.ClusterID != self.ClusterID || h.StandsBack
	}
	if d.supersededBy.Load() == nil && !slices.ContainsFunc(hellos, isOther) {
		return
	}
	var all []netip.AddrPort // possible addresses of the nodes of both clusters
	for _, h := range append([]election.Hello{self}, hellos...) {
		for _, m := range slices.Concat(h.Members, h.Removed) {
			all = append(all, m.Address)
		}
		if h.StandsBack {
			all = append(all, h.Peers...)
		}
	}
	hellos = append(hellos, d.collectHellos(ctx, all, hellos)...)
	turns, winner := election.ResolveClusterConflict(self, hellos)
	switch superseded := d.supersededBy.Load() != nil; {
	case winner != nil && !superseded:
		d.setSuperseded(&raftnode.SupersedingCluster{
			Cluster: winner.ClusterID,
			Nodes:   winner.Members,
			Leader:  winner.Node,
		})
	case winner == nil && turns%2 == 1:
		// An odd value of turns means that this cluster has stepped down in favour of a duplicate
		// (same name and key). No such cluster was found this time, so change nothing.
		return
	case winner == nil && superseded:
		d.setSuperseded(nil)
	}
	d.supersedeCount.Store(uint64(turns))
}

// collectHellos concurrently calls Hello on the nodes at addrs and returns the replies. It skips
// this node and the nodes whose replies are already in asked.
func (d duplicateDetector) collectHellos(
	ctx context.Context, addrs []netip.AddrPort, asked []election.Hello,
) (out []election.Hello) {
	ctx, cancel := context.WithTimeout(ctx, duplicateQueryTimeout)
	defer cancel()
	var mu sync.Mutex
	forEachPeer(addrs, d.self.Address, func(a netip.AddrPort) {
		if slices.ContainsFunc(asked, func(h election.Hello) bool { return h.Node.Address == a }) {
			return
		}
		h, err := bootstrapClient(d).Hello(ctx, a)
		if err != nil {
			return // nothing is known about a node that does not reply
		}
		mu.Lock()
		defer mu.Unlock()
		out = append(out, h)
	})
	return out
}

// localHello returns this node's description of itself, the reply to a Hello RPC. A node that has
// yielded to a duplicate cluster lists that cluster's nodes, so that the rest of its own cluster
// can find them.
func (m *Member) localHello(ctx context.Context) (election.Hello, error) {
	h := m.bootstrapper.Hello()
	if s := m.supersededBy.Load(); s != nil {
		h.StandsBack = true
		h.Peers = sortedAddresses(s.Nodes)
	}
	if h.ClusterID.IsZero() {
		return h, nil
	}
	can, err := m.agent.CanServe(ctx)
	h.Stance = &election.ClusterConflictState{Serves: can, Turns: uint(m.supersedeCount.Load())}
	return h, err
}

// restoreSuperseded restores, after a restart, the saved decision that this node has stepped down
// in favor of another cluster with the same name and key.
func (d duplicateDetector) restoreSuperseded() {
	s, err := d.dir.SupersededBy()
	// The file exists only if this node has yielded to a duplicate cluster, so keep yielding even
	// if it is unreadable.
	if err != nil {
		d.log.Error("this node's cluster was superseded, but the record of the other cluster is unreadable",
			"error", err)
		s = &raftnode.SupersedingCluster{}
	}
	if s != nil {
		d.supersedeCount.Store(1)
		d.setSuperseded(s)
	}
}

// setSuperseded makes this node yield to s, a duplicate cluster with the same name and key, and
// saves that across restarts. The node then holds no VIPs and confirms no leases. A nil s clears
// the state.
func (d duplicateDetector) setSuperseded(s *raftnode.SupersedingCluster) {
	d.supersededBy.Store(s)
	var cause error
	write := d.dir.ClearSupersededBy
	if s != nil {
		cause = fmt.Errorf("%s; %s", d.reason(*s), d.remedy(*s))
		write = func() error { return d.dir.SetSupersededBy(*s) }
	}
	d.agent.Post(core.Superseded{Err: cause})
	// The gossip metadata names the cluster that this node has yielded to, which prompts the other
	// nodes to check for a duplicate too.
	d.publishMeta("that this cluster is superseded")
	if err := write(); err != nil {
		d.log.Warn("failed to save whether this cluster is superseded; it will be detected again after a restart",
			"error", err)
	}
}

func (d duplicateDetector) reason(s raftnode.SupersedingCluster) string {
	return fmt.Sprintf("this cluster was superseded by another with the same name and key, led by %s (%s), and no longer holds VIPs",
		cmp.Or(s.Leader.Name, "an unknown node"), s.Leader.Address)
}

// remedy returns the steps that an operator must take for this node to join s, the duplicate
// cluster that it has yielded to.
func (d duplicateDetector) remedy(s raftnode.SupersedingCluster) string {
	var steps []string
	for _, m := range s.Nodes {
		if m.ID != d.self.ID && (m.Name == d.self.Name || m.Address == d.self.Address) {
			steps = append(steps, fmt.Sprintf("run `quorate remove %s` on %s", m.Name, s.Leader.Name))
		}
	}
	steps = append(steps, "stop quorate on this host")
	if d.addressBookUnwritable.Load() && !slices.Contains(*d.peers.Load(), s.Leader.Address) {
		steps = append(steps, fmt.Sprintf("add %s to `peers` in its configuration file", s.Leader.Address))
	}
	return strings.Join(steps, ", ") +
		fmt.Sprintf(", run `rm -r %s`, and start quorate again to join that cluster", d.dir.Path())
}

func sortedAddresses(nodes []fsm.Node) (out []netip.AddrPort) {
	for _, m := range nodes {
		out = append(out, m.Address)
	}
	slices.SortFunc(out, netip.AddrPort.Compare)
	return out
}

func (d duplicateDetector) describe(s *nodestatus.Status) {
	if winner := d.supersededBy.Load(); winner != nil && s.State == nodestatus.NodeSuperseded {
		s.Formation = &nodestatus.FormationStatus{Step: s.State, Reason: d.reason(*winner), Hint: d.remedy(*winner)}
		s.AddProblem(nodestatus.CodeFormation, s.Formation.Reason+"; "+s.Formation.Hint)
	}
}
