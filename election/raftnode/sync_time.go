package raftnode

import (
	"time"

	"github.com/quorate/quorate/fsm"
)

// onSyncTime handles a new median of this node's own syncs.
func (n *Node) onSyncTime(sync time.Duration) {
	n.recordSyncTime(n.cfg.Self.ID, sync)
	if n.cfg.OnSyncTime != nil {
		n.cfg.OnSyncTime(sync)
	}
}

// recordSyncTime records the sync time of this or another node.
func (n *Node) recordSyncTime(id fsm.InstanceID, sync time.Duration) {
	if sync != n.syncTime(id) {
		n.syncTimes.Store(id, sync)
		n.updateElectionTimeout()
	}
}

// syncTime returns the last known sync time of a node, or zero if there is none.
func (n *Node) syncTime(id fsm.InstanceID) time.Duration {
	stored, _ := n.syncTimes.Load(id)
	sync, _ := stored.(time.Duration)
	return sync
}

// slowestSync returns the longest sync time of this node and the voters whose renewals arrive. The
// disk of a dead voter may have been failing, and no election waits for it.
func (n *Node) slowestSync() time.Duration {
	slowest := n.syncTime(n.cfg.Self.ID)
	for _, id := range n.VoterLog().Last.Voters {
		if sync := n.syncTime(id); sync > slowest && n.isRenewing(id) {
			slowest = sync
		}
	}
	return slowest
}
