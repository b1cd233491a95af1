package raftnode

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/syncx"
)

// leadEnqueue bounds how long the first command of a term waits for the library's loop. After that the node checks again whether
// it leads.
const leadEnqueueTimeout = 250 * time.Millisecond

// observe is called by the library with everything that happens. It returns false, because no channel waits for that.
func (n *Node) observe(o *raft.Observation) bool {
	switch o.Data.(type) {
	case raft.LeaderObservation, raft.RaftState:
		n.leaderChanged.Notify()
	}
	return false
}

// watchLeader tells the sink who leads, whenever that changes.
func (n *Node) watchLeader(ctx context.Context, r *raft.Raft) {
	for {
		info := n.currentLeader(r)
		if info.Self && n.openedTerm.Load() != info.Term {
			n.proposeLead(r, info.Term)
		}
		if info != *n.leader.Load() {
			n.leader.Store(&info)
			n.cfg.Sink.Leader(info)
		}
		select {
		case <-ctx.Done():
			return
		case <-n.leaderChanged:
		case <-time.After(syncx.AlignedDelay(leaderPollInterval)):
		}
	}
}

// look returns who leads and in which term, both at the same moment.
func (n *Node) currentLeader(r *raft.Raft) LeaderInfo {
	for {
		self := n.id
		term := r.CurrentTerm()
		state := r.State()
		addr, id := r.LeaderWithID()
		if r.CurrentTerm() != term {
			continue
		}
		if latest := n.heartbeatLeader.Load(); latest != nil && latest.Term > term {
			return *latest
		}
		info := LeaderInfo{Self: state == raft.Leader && id == self, Term: term}
		if id == self && !info.Self {
			return info // it is about to step down, so no leader is known
		}
		if instance, err := fsm.ParseInstanceID(string(id)); err == nil {
			info.ID, info.Address = instance, addr
		}
		return info
	}
}

// openTerm proposes the first command of a term that this node leads. Propose lets no other command pass before it.
func (n *Node) proposeLead(r *raft.Raft, term uint64) {
	data, err := fsm.Command{Lead: &fsm.Lead{Node: n.cfg.Self.ID}, At: time.Now()}.Encode()
	if err != nil {
		n.stopWith(err)
		return
	}
	n.pendingApplies.Add(1)
	future := r.Apply(data, leadEnqueueTimeout) // this returns when the command is in the queue
	n.openedTerm.Store(term)
	go func() {
		defer n.pendingApplies.Add(-1)
		err := future.Error()
		if err == nil {
			n.broadcastCommit(future.Index(), term)
		} else if n.openedTerm.CompareAndSwap(term, 0) {
			n.leaderChanged.Notify() // it tries again if it still leads
		}
	}()
}
