package raftnode

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/syncx"
)

// leadEnqueueTimeout limits how long the first command of a term waits for Raft's main loop. After
// a timeout the node checks again whether it is the leader.
const leadEnqueueTimeout = 250 * time.Millisecond

// observe is the observer filter that hashicorp/raft calls for every event. It always returns
// false, because the observer has no channel.
func (n *Node) observe(o *raft.Observation) bool {
	switch data := o.Data.(type) {
	case raft.LeaderObservation:
		if id, err := fsm.ParseInstanceID(string(data.LeaderID)); err == nil {
			n.lastLeader.Store(&LeaderInfo{ID: id, Term: o.Raft.CurrentTerm()})
		}
		n.leaderChanged.Notify()
	case raft.RaftState:
		n.leaderChanged.Notify()
	}
	return false
}

// watchLeader reports every change of leader to the sink, and proposes the first command of each
// term that this node leads. It runs until ctx is done.
func (n *Node) watchLeader(ctx context.Context, r *raft.Raft) {
	for {
		n.updateElectionTimeout() // the voters may have changed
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

// currentLeader returns a consistent snapshot of the leader and the term.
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
			return info // this node is stepping down, so no leader is known
		}
		if instance, err := fsm.ParseInstanceID(string(id)); err == nil {
			info.ID = instance
			info.Address = addr
		}
		return info
	}
}

// proposeLead proposes the Lead command, the first command of each term that this node leads.
// Propose rejects all other commands until it is queued.
func (n *Node) proposeLead(r *raft.Raft, term uint64) {
	data, err := fsm.Command{Lead: &fsm.Lead{Node: n.cfg.Self.ID}, At: time.Now()}.Encode()
	if err != nil {
		n.stopWith(err)
		return
	}
	n.pendingApplies.Add(1)
	future := r.Apply(data, leadEnqueueTimeout) // returns once the command is queued
	n.openedTerm.Store(term)
	go func() {
		defer n.pendingApplies.Add(-1)
		err := future.Error()
		if err == nil {
			n.broadcastCommit(future.Index(), term)
		} else if n.openedTerm.CompareAndSwap(term, 0) {
			// Makes watchLeader retry the failed proposal if this node still leads.
			n.leaderChanged.Notify()
		}
	}()
}
