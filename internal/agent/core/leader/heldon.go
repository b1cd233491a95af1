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
func (lc *Controller) proposeReleased() {
	for _, h := range slices.Backward(lc.State.HeldOn) {
		if at, inFlight := lc.releaseProposed[h.Node]; inFlight && lc.Since(at) < proposalTimeout || !lc.hasReleased(h) {
			continue
		}
		lc.releaseProposed[h.Node] = lc.Now
		lc.Emit(core.Propose{Command: fsm.Command{LetGo: &fsm.LetGo{Node: h.Node, Index: h.Before}}})
	}
}

// hasLetGo reports whether a node has said that it knows which addresses it has lost, and that it has nothing open
// without proof.
//
//quorate:rule held-on-known
func (lc *Controller) hasReleased(h fsm.HeldOn) bool {
	if h.Node == lc.Self.ID {
		return lc.Local.AllConfirmed()
	}
	p := lc.Peer(h.Node)
	return p.Health.Proven && p.Applied >= h.Before
}

// committed takes the result of a LetGo. One that failed is proposed again.
func (lc *Controller) onReleaseProposed(l *fsm.LetGo, err error) {
	delete(lc.releaseProposed, l.Node)
	if err != nil {
		lc.releaseProposed[l.Node] = lc.Now.Add(proposalRetryDelay - proposalTimeout)
	}
}

// awaits reports whether the owner of a group cannot open it yet, because another node may still hold one of its
// addresses.
func (lc *Controller) isBlockedByHolder(group string) bool {
	if len(lc.State.HeldOn) == 0 { // as nearly always
		return false
	}
	g, _ := lc.State.Document.Group(group)
	return len(lc.State.Awaited(&g, lc.GroupOwner(group))) > 0
}

// listed returns the state with its list of nodes that may hold addresses on. Below level 4 there is none, so any member
// counts as one.
func (lc *Controller) stateWithHolders() *fsm.State {
	if lc.State.Level > 1 {
		return lc.State
	}
	st, _ := lc.State.Apply(lc.State.Index, lc.State.Term, fsm.Command{Raise: &fsm.Raise{Level: 4}})
	return st
}

// mayHold returns an address that a node may hold on without proof if it is removed now, and whether the node has lost it already. The
// address is not valid if there is none. Only the node itself can say that it has let go of what it has lost. It does not matter whether it
// still counts as heard, because it may have been cut off for less than a lease.
//
//quorate:rule held-on-removed
func (lc *Controller) mayHoldUnconfirmed(id fsm.InstanceID) (a netip.Addr, lost bool) {
	st := lc.stateWithHolders()
	for _, g := range st.Document.Groups {
		if g.OnQuorumLoss == fsm.QuorumLossHold && st.Assignments[g.Name].Owner == id {
			return g.Addrs()[0], false
		}
	}
	for _, h := range st.HeldOn {
		said := lc.hasReleased(h) || lc.State.Level <= 1 && lc.IsAlive(id) // below level 4 nobody says it
		if h.Node == id && !said {
			return h.Addresses[0], true
		}
	}
	return a, false
}

// promisable refuses a document that promises a single owner for an address while a node that is not heard may still
// hold that address without proof.
// Below level 4 a cut that begins before the document is committed is not noticed.
func (lc *Controller) checkSingleOwner(cmd fsm.Command) error {
	st, harm := lc.stateWithHolders(), "nobody could answer for it until that node is back"
	if lc.State.Level <= 1 {
		harm = "two nodes could answer for it"
	}
	next, err := st.Apply(st.Index, st.Term, cmd)
	if err != nil {
		return nil // this error comes again when the command is committed
	}
	for i := range next.Document.Groups {
		g := &next.Document.Groups[i]
		owner := next.Assignments[g.Name].Owner
		if !lc.IsAlive(owner) {
			owner = fsm.InstanceID{} // another owner is about to be named
		}
		for _, h := range next.Awaited(g, owner) {
			a := h.Addresses[0]
			if lc.IsAlive(h.Node) || lc.isSingleOwner(a) {
				continue
			}
			return fmt.Errorf("node %[1]s is not heard, and may hold %[2]s on without proof (on_quorum_loss: hold). This document promises a single owner of "+
				"%[2]s, so %[3]s: start %[1]s or mend its network first, or stop its host for good and `quorate remove %[1]s --stopped`; then apply again", lc.NodeName(h.Node), a, harm)
		}
	}
	return nil
}

// promised reports whether the present document already promises a single owner for the address.
func (lc *Controller) isSingleOwner(a netip.Addr) bool {
	return slices.ContainsFunc(lc.State.Document.Groups, func(g fsm.Group) bool {
		return g.OnQuorumLoss != fsm.QuorumLossHold && slices.Contains(g.Addrs(), a)
	})
}
