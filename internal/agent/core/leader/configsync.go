package leader

import "github.com/quorate/quorate/fsm"

// This file decides how far the leader can trust the reports of other nodes shortly after a
// configuration change.

// configSyncLeases is the maximum time, in lease durations, that the leader waits for all live
// nodes to have the same configuration as its own.
const configSyncLeases = 3

// isConfigPending reports whether a node still reports on an earlier configuration. Health checks
// and weights from different configurations are not comparable: a group would move to the node with
// the more favorable configuration, and move away again once that node catches up.
func (c *Controller) isConfigPending() bool {
	return c.isDocumentRecent() && c.anyPeerApplied(func(applied uint64) bool { return applied < c.documentIndex })
}

// isPeerAhead reports whether a peer has recently applied entries that the leader has not, which may
// include a new configuration.
func (c *Controller) isPeerAhead() bool {
	isRecent := c.peerAheadSince == 0 || c.shared.Since(c.peerAheadSince) < configSyncLeases*c.shared.Lease
	return isRecent && c.anyPeerApplied(c.isUnapplied)
}

// trackPeerAhead records since when a peer has been ahead of this node.
func (c *Controller) trackPeerAhead() {
	switch {
	case !c.anyPeerApplied(c.isUnapplied):
		c.peerAheadSince = 0
	case c.peerAheadSince == 0:
		c.peerAheadSince = c.shared.Now
	}
}

func (c *Controller) isUnapplied(index uint64) bool { return index > c.shared.State.Index }

// anyPeerApplied reports whether match is true for the applied index of any other live node.
func (c *Controller) anyPeerApplied(match func(applied uint64) bool) bool {
	return c.shared.AnyOtherNode(func(n fsm.Node) bool {
		return match(c.shared.Peer(n.ID).Applied) && c.shared.IsAlive(n.ID)
	})
}

func (c *Controller) isDocumentRecent() bool {
	return c.shared.Since(c.DocumentAppliedAt) < configSyncLeases*c.shared.Lease
}

// areChecksPending reports whether some nodes might still lack the first result of a new health
// check. Nodes get that result at different times, which must not restart their preempt delays.
func (c *Controller) areChecksPending() bool { return c.newChecks && c.isDocumentRecent() }
