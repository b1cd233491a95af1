package lanreach

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl/hello"
)

// When a LAN fails for all nodes and is repaired, they notice both events at different times, and a
// node that depends on that LAN for its renewals has no peers to compare itself with. None of that makes
// a standby better than the owner. A standby therefore claims a LAN only with proof: it reaches the LAN,
// and has done so for long enough that the owner would have noticed a common repair.

// A proof grades the evidence that a port reaches its LAN.
type proof uint8

const (
	sufficient proof = iota // the port has proof, or needs none because no other node has reported the LAN
	missing                 // the port does not reach the LAN
	recent                  // the port reaches the LAN, but has not settled after a fault of its own or of an owner
)

// proofOf returns the proof of a port in the given state. Unlike in connectivityOf, the report of a node that
// is now unreachable counts too. After an ordinary start or a pause the proof is sufficient at once,
// because the groups must keep their routine reports.
func (m *Monitor) proofOf(p *port, state hello.State) proof {
	hasReported := func(n fsm.Node) bool { return slices.Contains(m.shared.Peer(n.ID).SharedLANs, p.LAN) }
	ownerLacksLAN := func(n fsm.Node) bool { return m.shared.OwnsUnfitGroup(n.ID, election.UnfitNoLAN) }
	reached := core.IsLANReached(state)
	switch {
	case reached && m.hasSettled(p), !m.shared.AnyOtherNode(hasReported):
		return sufficient
	case !reached:
		return missing
	case p.history.hasFault(), m.shared.AnyOtherNode(ownerLacksLAN):
		return recent
	}
	return sufficient
}

// awaitsFirstResult reports whether a port's first hellos have neither arrived nor timed out.
func (p *port) awaitsFirstResult(state hello.State) bool {
	return state == hello.Unconfirmed && !p.history.wasConfirmed()
}

// isUninformed reports whether a node that has just started could not yet know of a fault of the port.
// Such a node must not preempt a working owner. On a LAN that is not one of two networks, the first
// report of another host is enough, because no majority can be lost there.
func (m *Monitor) isUninformed(p *port, state hello.State) bool {
	isKnown := func(n fsm.Node) bool { return n.Role == fsm.Member && m.shared.Peer(n.ID).ReportedAt != 0 }
	return p.awaitsFirstResult(state) && (len(m.networksOf(p)) > 0 || !m.shared.AnyOtherNode(isKnown))
}

// firstHelloWait is how much later than its peer a node can confirm a working LAN: with the peer's next
// hello, plus a margin for delays.
const firstHelloWait = 3 * hello.Interval / 2

// isFirstHelloDue reports whether a peer has confirmed the LAN so recently that a node that has just
// started is merely second. See mayBeFirstOwner.
func (m *Monitor) isFirstHelloDue(p *port, state hello.State) bool {
	return p.awaitsFirstResult(state) && p.peersSince != 0 && m.shared.Since(p.peersSince) < firstHelloWait
}

// mayBeFirstOwner reports whether a port is good enough for a group that has never had an owner, although
// only other nodes have confirmed the LAN so far. Otherwise the order of the first hellos would override the
// priorities, and permanently so for a group without preempt.
func (m *Monitor) mayBeFirstOwner(group string, p *port) bool {
	_, wasAssigned := m.shared.State.Assignments[group]
	return p.awaitsFirstHello && !wasAssigned
}

// hasHiddenPeer reports whether a node that has reported the port's LAN now reaches only other nodes.
// This node may have to replace it, and needs the replies of its neighbours as proof.
func (m *Monitor) hasHiddenPeer(p *port) bool {
	return m.shared.AnyOtherNode(func(n fsm.Node) bool { return m.isHidden(n.ID, p) })
}

// hasRunningHiddenPeer is like hasHiddenPeer, but waits until the outcome is settled. A peer that
// is paused or dead also looks hidden until the reports of the other voters have caught up.
func (m *Monitor) hasRunningHiddenPeer(p *port) bool {
	return m.shared.AnyOtherNode(func(n fsm.Node) bool {
		return m.isHidden(n.ID, p) && !m.shared.HadDatagramWithin(n.ID, m.shared.LongSilence(n.ID))
	})
}

func (m *Monitor) isHidden(id fsm.InstanceID, p *port) bool {
	return slices.Contains(m.shared.Peer(id).SharedLANs, p.LAN) && m.shared.IsReachedIndirectly(m.shared.Now, id)
}

// isUnproven reports whether a port is no reason to prefer this node to another that owns a group. A
// port that has just come up without delay is doubted only if the owner has no LAN, so that an ordinary
// start delays no move.
func (m *Monitor) isUnproven(group string, p *port) bool {
	owner := m.shared.GroupOwner(group)
	if owner == m.shared.Self.ID || owner.IsZero() {
		return false
	}
	if g := m.shared.Group(group); p.uninformed && g != nil && g.Preempt.Yes {
		return true // the node would take the group from a working owner before it could doubt its LAN
	}
	ownerHasNoLAN := m.shared.Peer(owner).Groups[group].Unfit == election.UnfitNoLAN
	return p.proof == missing || p.proof == recent && (p.history.hasFault() || ownerHasNoLAN)
}
