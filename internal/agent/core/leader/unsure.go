package leader

import "github.com/quorate/quorate/fsm"

// This file decides how far the leader can trust what the other nodes say shortly after a new document.

// unsurePatience is the number of leases for which the leader waits until all living nodes speak about the same
// document as itself.
const unsurePatience = 3

// unsure reports whether a node still speaks about an earlier document than the present one. Checks and weights of
// different documents cannot be compared. Otherwise a group would go to the node that speaks about the better document,
// and away again when it no longer does.
func (d *Duties) unsure() bool {
	return d.newDocument() && d.anyPeer(func(applied uint64) bool { return applied < d.documentAt })
}

// outrun reports whether another node has applied entries that the leader has yet to apply, among which may be another
// document.
func (d *Duties) outrun() bool {
	if !d.anyPeer(func(applied uint64) bool { return applied > d.State.Index }) {
		d.outrunSince = 0
		return false
	}
	if d.outrunSince == 0 {
		d.outrunSince = d.Now
	}
	return d.Since(d.outrunSince) < unsurePatience*d.Lease
}

// anyPeer reports whether the condition is true for the state of any other living node.
func (d *Duties) anyPeer(is func(applied uint64) bool) bool {
	return d.AnyOther(func(n fsm.Node) bool { return is(d.Peer(n.ID).Applied) && d.Alive(n.ID) })
}

func (d *Duties) newDocument() bool {
	return d.Since(d.DocumentSeen) < unsurePatience*d.Lease
}

// unchecked reports whether some nodes may still lack the first result of a new check. The nodes get it at different
// times, and the first one that has it would seem to be the best.
func (d *Duties) unchecked() bool { return d.newChecks && d.newDocument() }

// forgetChecks removes from a view everything that depends on the document. The rest is enough for the moves that
// cannot wait.
func forgetChecks(v *fsm.View) {
	v.Pending = true
	for id, n := range v.Nodes {
		n.Failing, n.Adjust = nil, nil
		v.Nodes[id] = n
	}
}
