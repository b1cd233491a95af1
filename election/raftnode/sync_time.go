package raftnode

import (
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
)

const (
	// maxSyncSamples is the number of recent writes and probes from which the sync time is taken. The
	// three writes of one vote, or three probes of an idle node, therefore suffice to notice a change.
	maxSyncSamples = 5
	// minSyncSamples keeps a single slow write after the start from counting as a slow disk.
	minSyncSamples = 3
)

// A syncMeter tracks the median duration of the recent syncs.
type syncMeter struct {
	recent []time.Duration
	median time.Duration // in whole milliseconds; zero until there are enough samples
}

// add records the duration of one sync, and reports whether the median has changed.
func (m *syncMeter) add(sync time.Duration) (changed bool) {
	m.recent = append(m.recent, sync)
	m.recent = m.recent[max(0, len(m.recent)-maxSyncSamples):]
	if len(m.recent) < minSyncSamples {
		return false
	}
	sorted := slices.Sorted(slices.Values(m.recent))
	before := m.median
	m.median = sorted[(len(sorted)-1)/2].Truncate(time.Millisecond)
	return m.median != before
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
