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
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	// rivalPause is the time between two looks at another cluster of this name and key.
	duplicateCheckInterval = 250 * time.Millisecond
	// rivalTime bounds the questions to its nodes.
	duplicateQueryTimeout = 500 * time.Millisecond
)

// A rivals deals with other clusters that have the name and key of this one.
type duplicateDetector struct{ *Member }

// watch finds out whether this cluster has to stand back for another one of the same name and key. A datagram or gossip is only a
// reason to ask, because somebody may have recorded it.
func (n duplicateDetector) watch(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.foreignPeers.leaderSeen:
		}
		if n.raft.State().Formed() {
			n.evaluate(ctx)
		}
		pause := duplicateCheckInterval
		if n.supersededBy.Load() != nil {
			pause = maintenanceInterval
		}
		if !syncx.Sleep(ctx, pause) {
			return nil
		}
	}
}

// look asks other clusters of which gossip knows. They need not know this node's address. If this node stands back it also asks its own cluster,
// which may have gone on again meanwhile.
func (n duplicateDetector) triggerIfNeeded() {
	if st := n.raft.State(); st.Formed() && (n.supersededBy.Load() != nil || len(n.otherClusterAddrs(st.Cluster)) > 0) {
		n.foreignPeers.leaderSeen.Notify()
	}
}

// strangers returns where the members of other clusters of this name and key are, by gossip.
func (n duplicateDetector) otherClusterAddrs(own fsm.ClusterID) (out []netip.AddrPort) {
	for _, m := range n.gossip.Members() {
		if !m.Cluster.IsZero() && m.Cluster != own {
			out = append(out, m.Address)
		}
	}
	return out
}

func (n duplicateDetector) evaluate(ctx context.Context) {
	self, err := n.localHello(ctx)
	if err != nil {
		return // the agent has ended
	}
	hellos := n.collectHellos(ctx, append(n.otherClusterAddrs(self.ClusterID), n.foreignPeers.all()...), nil)
	isOther := func(h election.Hello) bool {
		return !h.ClusterID.IsZero() && h.ClusterID != self.ClusterID || h.StandsBack
	}
	if n.supersededBy.Load() == nil && !slices.ContainsFunc(hellos, isOther) {
		return
	}
	var all []netip.AddrPort // where nodes of both clusters may be
	for _, h := range append([]election.Hello{self}, hellos...) {
		for _, m := range slices.Concat(h.Members, h.Removed) {
			all = append(all, m.Address)
		}
		if h.StandsBack {
			all = append(all, h.Peers...)
		}
	}
	hellos = append(hellos, n.collectHellos(ctx, all, hellos)...)
	turns, winner := election.Judge(self, hellos)
	switch superseded := n.supersededBy.Load() != nil; {
	case winner != nil && !superseded:
		n.setSuperseded(&raftnode.Superior{Cluster: winner.ClusterID, Nodes: winner.Members, Leader: winner.Node})
	case winner == nil && turns%2 == 1:
		return // nobody is there for whom it could do so
	case winner == nil && superseded:
		n.setSuperseded(nil)
	}
	n.supersedeCount.Store(uint64(turns))
}

// askEach asks all nodes at these addresses who they are, except this one and those that were asked before.
func (n duplicateDetector) collectHellos(ctx context.Context, addrs []netip.AddrPort, asked []election.Hello) (out []election.Hello) {
	ctx, cancel := context.WithTimeout(ctx, duplicateQueryTimeout)
	defer cancel()
	var mu sync.Mutex
	forEachPeer(addrs, n.self.Address, func(a netip.AddrPort) {
		if slices.ContainsFunc(asked, func(h election.Hello) bool { return h.Node.Address == a }) {
			return
		}
		h, err := bootstrapClient(n).Hello(ctx, a)
		if err != nil {
			return // without an answer nothing is known about that node
		}
		mu.Lock()
		defer mu.Unlock()
		out = append(out, h)
	})
	return out
}

// hello returns how this node introduces itself to others. If it stands back, it names the nodes of the other cluster, so that
// the rest of its own cluster finds them.
func (n *Member) localHello(ctx context.Context) (election.Hello, error) {
	h := n.bootstrapper.Hello()
	if s := n.supersededBy.Load(); s != nil {
		h.StandsBack, h.Peers = true, sortedAddresses(s.Nodes)
	}
	if h.ClusterID.IsZero() {
		return h, nil
	}
	can, err := n.agent.CanServe(ctx)
	h.Stance = &election.Stance{Serves: can, Turns: uint(n.supersedeCount.Load())}
	return h, err
}

// resume makes a new process go on standing back.
func (n duplicateDetector) restoreSuperseded() {
	s, err := n.dir.Superior()
	if err != nil { // the file has no other purpose, so it counts even if it cannot be read
		n.log.Error("this node's cluster stands back for another, and it cannot be read for which", "error", err)
		s = &raftnode.Superior{}
	}
	if s != nil {
		n.supersedeCount.Store(1)
		n.setSuperseded(s)
	}
}

// standBack makes this node hold and confirm nothing from now on, also after a restart. If s is nil, that ends.
func (n duplicateDetector) setSuperseded(s *raftnode.Superior) {
	n.supersededBy.Store(s)
	var cause error
	write := n.dir.ForgetSuperior
	if s != nil {
		cause = fmt.Errorf("%s; %s", n.reason(*s), n.remedy(*s))
		write = func() error { return n.dir.SetSuperior(*s) }
	}
	n.agent.Post(core.Superseded{Err: cause})
	n.publishMeta("that this cluster stands back") // then they look for the other one too, because this node says that it is in that
	if err := write(); err != nil {
		n.log.Warn("cannot write down whether this cluster stands back: after a restart it is found out anew", "error", err)
	}
}

func (n duplicateDetector) reason(s raftnode.Superior) string {
	return fmt.Sprintf("there is another cluster of the same name and key, led by %s (%s), and this one holds nothing any more for its sake",
		cmp.Or(s.Leader.Name, "a node that is not known"), s.Leader.Address)
}

// remedy returns what a person has to do so that this node joins the other cluster.
func (n duplicateDetector) remedy(s raftnode.Superior) string {
	var steps []string
	for _, m := range s.Nodes {
		if m.ID != n.self.ID && (m.Name == n.self.Name || m.Address == n.self.Address) {
			steps = append(steps, fmt.Sprintf("run `quorate remove %s` on %s", m.Name, s.Leader.Name))
		}
	}
	steps = append(steps, "stop quorate here")
	if n.bookUnwritable.Load() && !slices.Contains(*n.peers.Load(), s.Leader.Address) {
		steps = append(steps, fmt.Sprintf("add %s to `peers` in its file", s.Leader.Address))
	}
	return strings.Join(steps, ", ") + fmt.Sprintf(", rm -r %s, and start it again: it joins that cluster", n.dir.Path())
}

func sortedAddresses(nodes []fsm.Node) (out []netip.AddrPort) {
	for _, m := range nodes {
		out = append(out, m.Address)
	}
	slices.SortFunc(out, netip.AddrPort.Compare)
	return out
}

func (n duplicateDetector) describe(s *core.Status) {
	if winner := n.supersededBy.Load(); winner != nil && s.State == core.NodeSuperseded {
		s.Formation = &core.FormationStatus{Step: s.State, Reason: n.reason(*winner), Hint: n.remedy(*winner)}
		s.Problems = append(s.Problems, s.Formation.Reason+"; "+s.Formation.Hint)
	}
}
