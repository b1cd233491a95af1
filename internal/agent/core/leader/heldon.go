package leader

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// This file is about addresses that a node may hold without proof: see fsm.HeldOn.

// free tells the cluster which nodes have let go of the addresses that they have lost. The newest entry that a node
// knows stands for all entries before it.
func (d *Duties) free() {
	for _, h := range slices.Backward(d.State.HeldOn) {
		if at, underWay := d.freed[h.Node]; underWay && d.Since(at) < proposalPatience || !d.hasLetGo(h) {
			continue
		}
		d.freed[h.Node] = d.Now
		d.Do(core.Propose{Command: fsm.Command{LetGo: &fsm.LetGo{Node: h.Node, Index: h.Before}}})
	}
}

// hasLetGo reports whether a node has said that it knows which addresses it has lost, and that it has nothing open
// without proof.
//
//quorate:rule held-on-known
func (d *Duties) hasLetGo(h fsm.HeldOn) bool {
	if h.Node == d.Self.ID {
		return d.Own.Proven()
	}
	p := d.Peer(h.Node)
	return p.Health.Proven && p.Applied >= h.Before
}

// committed takes the result of a LetGo. One that failed is proposed again.
func (d *Duties) committed(l *fsm.LetGo, err error) {
	delete(d.freed, l.Node)
	if err != nil {
		d.freed[l.Node] = d.Now.Add(proposalRetry - proposalPatience)
	}
}

// awaits reports whether the owner of a group cannot open it yet, because another node may still hold one of its
// addresses.
func (d *Duties) awaits(group string) bool {
	if len(d.State.HeldOn) == 0 { // as nearly always
		return false
	}
	g, _ := d.State.Document.Group(group)
	return len(d.State.Awaited(&g, d.OwnerOf(group))) > 0
}

// listed returns the state with its list of nodes that may hold addresses on. Below level 4 there is none, so any member
// counts as one.
func (d *Duties) listed() *fsm.State {
	if d.State.Level > 1 {
		return d.State
	}
	st, _ := d.State.Apply(d.State.Index, d.State.Term, fsm.Command{Raise: &fsm.Raise{Level: 4}})
	return st
}

// mayHold returns an address that a node may hold on without proof if it is removed now, and whether the node has lost it already. The
// address is not valid if there is none. Only the node itself can say that it has let go of what it has lost. It does not matter whether it
// still counts as heard, because it may have been cut off for less than a lease.
//
//quorate:rule held-on-removed
func (d *Duties) mayHold(id fsm.InstanceID) (a netip.Addr, lost bool) {
	st := d.listed()
	for _, g := range st.Document.Groups {
		if g.OnQuorumLoss == fsm.QuorumLossHold && st.Assignments[g.Name].Owner == id {
			return g.Addrs()[0], false
		}
	}
	for _, h := range st.HeldOn {
		said := d.hasLetGo(h) || d.State.Level <= 1 && d.Alive(id) // below level 4 nobody says it
		if h.Node == id && !said {
			return h.Addresses[0], true
		}
	}
	return a, false
}

// promisable refuses a document that promises a single owner for an address while a node that is not heard may still
// hold that address without proof.
// Below level 4 a cut that begins before the document is committed is not noticed.
func (d *Duties) promisable(c fsm.Command) error {
	st, harm := d.listed(), "nobody could answer for it until that node is back"
	if d.State.Level <= 1 {
		harm = "two nodes could answer for it"
	}
	next, err := st.Apply(st.Index, st.Term, c)
	if err != nil {
		return nil // this error comes again when the command is committed
	}
	for i := range next.Document.Groups {
		g := &next.Document.Groups[i]
		owner := next.Assignments[g.Name].Owner
		if !d.Alive(owner) {
			owner = fsm.InstanceID{} // another owner is about to be named
		}
		for _, h := range next.Awaited(g, owner) {
			a := h.Addresses[0]
			if d.Alive(h.Node) || d.promised(a) {
				continue
			}
			return fmt.Errorf("node %[1]s is not heard, and may hold %[2]s on without proof (on_quorum_loss: hold). This document promises a single owner of "+
				"%[2]s, so %[3]s: start %[1]s or mend its network first, or stop its host for good and `quorate remove %[1]s --stopped`; then apply again", d.Name(h.Node), a, harm)
		}
	}
	return nil
}

// promised reports whether the present document already promises a single owner for the address.
func (d *Duties) promised(a netip.Addr) bool {
	return slices.ContainsFunc(d.State.Document.Groups, func(g fsm.Group) bool {
		return g.OnQuorumLoss != fsm.QuorumLossHold && slices.Contains(g.Addrs(), a)
	})
}
