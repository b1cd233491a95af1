package raftnode

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/syncx"
)

// A leaderWatch keeps track of which node is the leader.
type leaderWatch struct {
	local    *localServer
	onChange func(LeaderInfo)
	changed  syncx.Signal // wakes awaitChange

	reported atomic.Pointer[LeaderInfo] // the last argument of onChange; never nil
	// The last leader that Raft has known, even if it knows none now. Only ID and Term are set. Never nil.
	lastKnown atomic.Pointer[LeaderInfo]
	// The sender of the heartbeat with the newest term; nil if none.
	heartbeatSender atomic.Pointer[LeaderInfo]
}

func newLeaderWatch(local *localServer, onChange func(LeaderInfo)) *leaderWatch {
	w := &leaderWatch{local: local, onChange: onChange, changed: syncx.NewSignal()}
	w.reported.Store(&LeaderInfo{})
	w.lastKnown.Store(&LeaderInfo{})
	return w
}

// observe is the observer filter that hashicorp/raft calls for every event. It always returns
// false, because the observer has no channel.
func (w *leaderWatch) observe(o *raft.Observation) bool {
	switch data := o.Data.(type) {
	case raft.LeaderObservation:
		if id, err := fsm.ParseInstanceID(string(data.LeaderID)); err == nil {
			w.lastKnown.Store(&LeaderInfo{ID: id, Term: o.Raft.CurrentTerm()})
		}
		w.changed.Notify()
	case raft.RaftState:
		w.changed.Notify()
	}
	return false
}

// awaitChange waits until the leader may have changed. It returns false if ctx is done first.
func (w *leaderWatch) awaitChange(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-w.changed:
	case <-time.After(syncx.AlignedDelay(leaderPollInterval)):
	}
	return true
}

// report calls onChange if info differs from the last report.
func (w *leaderWatch) report(info LeaderInfo) {
	if info != *w.reported.Load() {
		w.reported.Store(&info)
		w.onChange(info)
	}
}

// current returns a consistent snapshot of the leader and the term.
func (w *leaderWatch) current(r *raft.Raft) LeaderInfo {
	for {
		self := w.local.id
		term := r.CurrentTerm()
		state := r.State()
		addr, id := r.LeaderWithID()
		if r.CurrentTerm() != term {
			continue
		}
		if latest := w.heartbeatSender.Load(); latest != nil && latest.Term > term {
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

// recordHeartbeat records the sender of a heartbeat as the leader if its term is the newest
// so far. The main loop of a deposed leader may be blocked on its disk, and this is then the only
// sign of the new leader.
func (w *leaderWatch) recordHeartbeat(a *raft.AppendEntriesRequest) {
	id, err := fsm.ParseInstanceID(string(a.ID))
	if err != nil {
		return
	}
	info := &LeaderInfo{ID: id, Address: w.local.trans.DecodePeer(a.Addr), Term: a.Term}
	for {
		old := w.heartbeatSender.Load()
		if old != nil && old.Term >= info.Term {
			return
		}
		if w.heartbeatSender.CompareAndSwap(old, info) {
			w.changed.Notify()
			return
		}
	}
}
