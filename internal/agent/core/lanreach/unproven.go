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

// A proof tracks whether a port has shown that it reaches its LAN.
type proof struct {
	reachedSince election.Instant // zero while the LAN is not reached
	everReached  bool
	// interrupted is true if the LAN was missed for another reason than the wait for the first
	// hellos after a start or a pause. It ends once the LAN has been reached for hello.LostAfter.
	interrupted bool
	// missing is true while the LAN is not reached, although another node, reachable or not, has
	// reported it. recent is true for hello.LostAfter after the LAN has been reached, unless that was an
	// ordinary start or a pause, after which the groups must keep their routine reports.
	missing, recent bool
	// uninformed is true after a start, until the first hellos arrive or are overdue. On a LAN that is not
	// one of two networks, it ends with the first report of another host, because no majority can be lost there.
	uninformed bool
	// awaitsFirstHello is true after a start while another node has confirmed the LAN and this node has
	// not, for up to firstHelloWait.
	awaitsFirstHello bool
}

// firstHelloWait is how much later than its peer a node can confirm a working LAN: with the peer's next
// hello, plus a margin for delays.
const firstHelloWait = 3 * hello.Interval / 2

// updateProof updates the proof of a port in the given state, and reports whether that may have changed
// the result of isUnproven or mayBeFirstOwner.
func (m *Monitor) updateProof(p *port, state hello.State) (changed bool) {
	f := &p.proof
	reached := core.IsLANReached(state)
	switch {
	case !reached:
		f.reachedSince = 0
		f.interrupted = f.interrupted || f.everReached && !p.resuming || state == hello.Lost
	case f.reachedSince == 0:
		f.reachedSince = m.shared.Now
	case f.everReached && m.shared.Since(f.reachedSince) >= hello.LostAfter:
		f.interrupted = false
	}
	// A majority stands in for the hellos only while a path is down, as it briefly is after a start.
	f.everReached = f.everReached || core.IsLANReached(p.result.State)
	hasReported := func(n fsm.Node) bool { return slices.Contains(m.shared.Peer(n.ID).SharedLANs, p.LAN) }
	isKnown := func(n fsm.Node) bool { return n.Role == fsm.Member && m.shared.Peer(n.ID).ReportedAt != 0 }
	ownerLacksLAN := func(n fsm.Node) bool { return m.shared.OwnsUnfitGroup(n.ID, election.UnfitNoLAN) }
	isStarting := state == hello.Unconfirmed && !f.everReached
	uninformed := isStarting && (len(m.networksOf(p)) > 0 || !m.shared.AnyOtherNode(isKnown))
	missing := !reached && m.shared.AnyOtherNode(hasReported)
	recent := reached && m.shared.Since(f.reachedSince) < hello.LostAfter && m.shared.AnyOtherNode(hasReported)
	recent = recent && (f.interrupted || m.shared.AnyOtherNode(ownerLacksLAN))
	awaits := isStarting && p.peersSince != 0 && m.shared.Since(p.peersSince) < firstHelloWait
	changed = missing != f.missing || uninformed != f.uninformed || recent != f.recent || awaits != f.awaitsFirstHello
	f.awaitsFirstHello = awaits
	f.missing = missing
	f.uninformed = uninformed
	f.recent = recent
	return changed
}

// mayBeFirstOwner reports whether a port is good enough for a group that has never had an owner, although
// only other nodes have confirmed the LAN so far. Otherwise the order of the first hellos would override the
// priorities, and permanently so for a group without preempt.
func (m *Monitor) mayBeFirstOwner(group string, p *port) bool {
	_, wasAssigned := m.shared.State.Assignments[group]
	return p.proof.awaitsFirstHello && !wasAssigned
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
	if g := m.shared.Group(group); p.proof.uninformed && g != nil && g.Preempt.Yes {
		return true // the node would take the group from a working owner before it could doubt its LAN
	}
	ownerHasNoLAN := m.shared.Peer(owner).Groups[group].Unfit == election.UnfitNoLAN
	return p.proof.missing || p.proof.recent && (p.proof.interrupted || ownerHasNoLAN)
}
