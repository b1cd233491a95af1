package raftnode

import (
	"sync"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// syncTimes holds how long each node's disk needs for one sync; see election.RaftView.SyncTime. The
// timeouts of elections and commits grow with the slowest disk.
type syncTimes struct {
	self       fsm.InstanceID
	voters     func() election.VoterLog
	isRenewing func(fsm.InstanceID) bool
	byNode     sync.Map // fsm.InstanceID to time.Duration
}

// onSyncTime handles a new median of this node's own syncs.
func (n *Node) onSyncTime(sync time.Duration) {
	n.recordSyncTime(n.cfg.Self.ID, sync)
	if n.cfg.OnSyncTime != nil {
		n.cfg.OnSyncTime(sync)
	}
}

// recordSyncTime records the sync time of this or another node.
func (n *Node) recordSyncTime(id fsm.InstanceID, sync time.Duration) {
	if sync != n.syncTimes.of(id) {
		n.syncTimes.set(id, sync)
		n.campaigns.updateElectionTimeout()
	}
}

func (s *syncTimes) set(id fsm.InstanceID, sync time.Duration) { s.byNode.Store(id, sync) }

// of returns the last known sync time of a node, or zero if there is none.
func (s *syncTimes) of(id fsm.InstanceID) time.Duration {
	stored, _ := s.byNode.Load(id)
	sync, _ := stored.(time.Duration)
	return sync
}

// slowest returns the longest sync time of this node and the voters whose renewals arrive. A dead voter
// does not count: its disk may have been failing, and no election waits for it.
func (s *syncTimes) slowest() time.Duration {
	slowest := s.of(s.self)
	for _, id := range s.voters().Last.Voters {
		if sync := s.of(id); sync > slowest && s.isRenewing(id) {
			slowest = sync
		}
	}
	return slowest
}
