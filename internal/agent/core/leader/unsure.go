package leader

import "github.com/quorate/quorate/fsm"

// This file decides how far the leader can trust what the other nodes say shortly after a new document.

// unsurePatience is the number of leases for which the leader waits until all living nodes speak about the same
// document as itself.
const configSyncLeases = 3

// unsure reports whether a node still speaks about an earlier document than the present one. Checks and weights of
// different documents cannot be compared. Otherwise a group would go to the node that speaks about the better document,
// and away again when it no longer does.
func (lc *Controller) isConfigPending() bool {
	return lc.isDocumentRecent() && lc.anyPeerApplied(func(applied uint64) bool { return applied < lc.documentIndex })
}

// outrun reports whether another node has applied entries that the leader has yet to apply, among which may be another
// document.
func (lc *Controller) isPeerAhead() bool {
	if !lc.anyPeerApplied(func(applied uint64) bool { return applied > lc.State.Index }) {
		lc.peerAheadSince = 0
		return false
	}
	if lc.peerAheadSince == 0 {
		lc.peerAheadSince = lc.Now
	}
	return lc.Since(lc.peerAheadSince) < configSyncLeases*lc.Lease
}

// anyPeer reports whether the condition is true for the state of any other living node.
func (lc *Controller) anyPeerApplied(match func(applied uint64) bool) bool {
	return lc.AnyOtherNode(func(n fsm.Node) bool { return match(lc.Peer(n.ID).Applied) && lc.IsAlive(n.ID) })
}

func (lc *Controller) isDocumentRecent() bool {
	return lc.Since(lc.DocumentAppliedAt) < configSyncLeases*lc.Lease
}

// unchecked reports whether some nodes may still lack the first result of a new check. The nodes get it at different
// times, and the first one that has it would seem to be the best.
func (lc *Controller) areChecksPending() bool { return lc.newChecks && lc.isDocumentRecent() }

// forgetChecks removes from a view everything that depends on the document. The rest is enough for the moves that
// cannot wait.
func clearCheckResults(v *fsm.View) {
	v.Pending = true
	for id, n := range v.Nodes {
		n.Failing, n.Adjust = nil, nil
		v.Nodes[id] = n
	}
}
