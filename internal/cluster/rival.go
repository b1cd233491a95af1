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
	rivalPause = 250 * time.Millisecond
	// rivalTime bounds the questions to its nodes.
	rivalTime = 500 * time.Millisecond
)

// A rivals deals with other clusters that have the name and key of this one.
type rivals struct{ *Member }

// watch finds out whether this cluster has to stand back for another one of the same name and key. A datagram or gossip is only a
// reason to ask, because somebody may have recorded it.
func (n rivals) watch(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.kin.spoke:
		}
		if n.raft.State().Formed() {
			n.judge(ctx)
		}
		pause := rivalPause
		if n.superior.Load() != nil {
			pause = seekEvery
		}
		if !syncx.After(ctx, pause) {
			return nil
		}
	}
}

// look asks other clusters of which gossip knows. They need not know this node's address. If this node stands back it also asks its own cluster,
// which may have gone on again meanwhile.
func (n rivals) look() {
	if st := n.raft.State(); st.Formed() && (n.superior.Load() != nil || len(n.strangers(st.Cluster)) > 0) {
		n.kin.spoke.Send()
	}
}

// strangers returns where the members of other clusters of this name and key are, by gossip.
func (n rivals) strangers(own fsm.ClusterID) (out []netip.AddrPort) {
	for _, m := range n.gossip.Members() {
		if !m.Cluster.IsZero() && m.Cluster != own {
			out = append(out, m.Address)
		}
	}
	return out
}

func (n rivals) judge(ctx context.Context) {
	self, err := n.hello(ctx)
	if err != nil {
		return // the agent has ended
	}
	heard := n.askEach(ctx, append(n.strangers(self.ClusterID), n.kin.all()...), nil)
	isOther := func(h election.Hello) bool {
		return !h.ClusterID.IsZero() && h.ClusterID != self.ClusterID || h.StandsBack
	}
	if n.superior.Load() == nil && !slices.ContainsFunc(heard, isOther) {
		return
	}
	var all []netip.AddrPort // where nodes of both clusters may be
	for _, h := range append([]election.Hello{self}, heard...) {
		for _, m := range slices.Concat(h.Members, h.Removed) {
			all = append(all, m.Address)
		}
		if h.StandsBack {
			all = append(all, h.Peers...)
		}
	}
	heard = append(heard, n.askEach(ctx, all, heard)...)
	turns, to := election.Judge(self, heard)
	switch back := n.superior.Load() != nil; {
	case to != nil && !back:
		n.standBack(&raftnode.Superior{Cluster: to.ClusterID, Nodes: to.Members, Leader: to.Node})
	case to == nil && turns%2 == 1:
		return // nobody is there for whom it could do so
	case to == nil && back:
		n.standBack(nil)
	}
	n.turns.Store(uint64(turns))
}

// askEach asks all nodes at these addresses who they are, except this one and those that were asked before.
func (n rivals) askEach(ctx context.Context, at []netip.AddrPort, asked []election.Hello) (out []election.Hello) {
	ctx, cancel := context.WithTimeout(ctx, rivalTime)
	defer cancel()
	var mu sync.Mutex
	callEach(at, n.self.Address, func(a netip.AddrPort) {
		if slices.ContainsFunc(asked, func(h election.Hello) bool { return h.Node.Address == a }) {
			return
		}
		h, err := peers(n).Hello(ctx, a)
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
func (n *Member) hello(ctx context.Context) (election.Hello, error) {
	h := n.former.Hello()
	if s := n.superior.Load(); s != nil {
		h.StandsBack, h.Peers = true, addressesOf(s.Nodes)
	}
	if h.ClusterID.IsZero() {
		return h, nil
	}
	can, err := n.agent.CanServe(ctx)
	h.Stance = &election.Stance{Serves: can, Turns: uint(n.turns.Load())}
	return h, err
}

// resume makes a new process go on standing back.
func (n rivals) resume() {
	s, err := n.dir.Superior()
	if err != nil { // the file has no other purpose, so it counts even if it cannot be read
		n.log.Error("this node's cluster stands back for another, and it cannot be read for which", "error", err)
		s = &raftnode.Superior{}
	}
	if s != nil {
		n.turns.Store(1)
		n.standBack(s)
	}
}

// standBack makes this node hold and confirm nothing from now on, also after a restart. If s is nil, that ends.
func (n rivals) standBack(s *raftnode.Superior) {
	n.superior.Store(s)
	var why error
	write := n.dir.ForgetSuperior
	if s != nil {
		why = fmt.Errorf("%s; %s", n.reason(*s), n.remedy(*s))
		write = func() error { return n.dir.SetSuperior(*s) }
	}
	n.agent.Post(core.Superseded{Err: why})
	n.tell("that this cluster stands back") // then they look for the other one too, because this node says that it is in that
	if err := write(); err != nil {
		n.log.Warn("cannot write down whether this cluster stands back: after a restart it is found out anew", "error", err)
	}
}

func (n rivals) reason(s raftnode.Superior) string {
	return fmt.Sprintf("there is another cluster of the same name and key, led by %s (%s), and this one holds nothing any more for its sake",
		cmp.Or(s.Leader.Name, "a node that is not known"), s.Leader.Address)
}

// remedy returns what a person has to do so that this node joins the other cluster.
func (n rivals) remedy(s raftnode.Superior) string {
	var steps []string
	for _, m := range s.Nodes {
		if m.ID != n.self.ID && (m.Name == n.self.Name || m.Address == n.self.Address) {
			steps = append(steps, fmt.Sprintf("run `quorate remove %s` on %s", m.Name, s.Leader.Name))
		}
	}
	steps = append(steps, "stop quorate here")
	if n.noBook.Load() && !slices.Contains(*n.peers.Load(), s.Leader.Address) {
		steps = append(steps, fmt.Sprintf("add %s to `peers` in its file", s.Leader.Address))
	}
	return strings.Join(steps, ", ") + fmt.Sprintf(", rm -r %s, and start it again: it joins that cluster", n.dir.Path())
}

func addressesOf(nodes []fsm.Node) (out []netip.AddrPort) {
	for _, m := range nodes {
		out = append(out, m.Address)
	}
	slices.SortFunc(out, netip.AddrPort.Compare)
	return out
}

func (n rivals) describe(s *core.Status) {
	if to := n.superior.Load(); to != nil && s.State == core.NodeSuperseded {
		s.Formation = &core.FormationStatus{Step: s.State, Reason: n.reason(*to), Do: n.remedy(*to)}
		s.Problems = append(s.Problems, s.Formation.Reason+"; "+s.Formation.Do)
	}
}
