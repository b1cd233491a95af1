package lease

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// QuietEvery is how often a witness of many clusters is spoken to while nobody needs it.
const WitnessIdleInterval = 600 * time.Millisecond

// mirrorAfter is how soon after its last renewal such a witness speaks again when it is spoken to.
const witnessEchoInterval = 40 * time.Millisecond

// A quiet says how little of a far witness this node needs.
type witnessState struct {
	lastSent     election.Instant                    // when a witness was last spoken to
	confirmedAll map[fsm.InstanceID]election.Instant // the stamp of the last question to which a voter said yes for all groups
}

// wantsQuiet reports whether a node is a witness that others are to speak to seldom. It says so by a lease that is longer
// than the pause.
func (m *Manager) isSharedWitness(n fsm.Node) bool {
	return n.Role == fsm.Witness && m.Detector.LeaseOf(n.ID) >= 3*WitnessIdleInterval && m.RenewInterval < WitnessIdleInterval
}

// Reported tells failure detection if a renewal came from a witness that has to be polled. Call it
// after Hearing.Reported.
func (m *Manager) MarkIfSharedWitness(from fsm.InstanceID) {
	if m.isSharedWitness(m.State.Nodes[from]) {
		m.Detector.ReportedByWitness(from)
	}
}

// needsNone reports whether this node can do without a far witness for now. All members must have been heard a moment ago,
// and a majority of every voter set must have just confirmed everything without it. Not to ask somebody is never a risk:
// it is as if the question was lost.
func (m *Manager) canSkipWitness(wantsLease bool) bool {
	if m.Since(m.witness.lastSent) >= WitnessIdleInterval || m.Leader.ID.IsZero() || m.Stopping {
		return false
	}
	if m.AnyOtherNode(func(n fsm.Node) bool { return n.Role != fsm.Witness && !m.isInContact(n.ID) }) {
		return false
	}
	return !wantsLease || m.isConfirmedWithoutWitness(m.VoterLog.Last) && (m.VoterLog.Previous.IsZero() || m.isConfirmedWithoutWitness(m.VoterLog.Previous))
}

// inContact reports whether another node is ready to vote, and renewals pass in both directions. A
// node that has stopped receiving still sends, and only the witness can help to replace it.
func (m *Manager) isInContact(id fsm.InstanceID) bool {
	peer, recently := m.Peer(id), m.Detector.PollAfter()
	return peer.Health.VoterReady && m.Detector.HeardWithin(m.Now, id, recently) && peer.SinceLastFromUs < max(recently, m.Detector.LeaseOf(id)/2)
}

// backed reports whether a majority of the set has just confirmed all that this node asks for, without a witness.
func (m *Manager) isConfirmedWithoutWitness(set election.VoterSet) bool {
	return set.Most(func(id fsm.InstanceID) bool {
		at, ok := m.witness.confirmedAll[id]
		return ok && m.State.Nodes[id].Role != fsm.Witness && m.Since(at) <= m.RenewInterval*3/2
	})
}

// saidYes notes whether a voter has confirmed all that this node asks for.
func (m *Manager) recordConfirmation(id fsm.InstanceID, stamp election.Instant, all bool) {
	if !all {
		delete(m.witness.confirmedAll, id)
		return
	}
	m.witness.confirmedAll[id] = stamp
}

// Mirror has a witness of many clusters speak when it is spoken to. What it says of who is alive is then as new as the
// members need it. If the sender is back after half a lease, the last word of the witness may have been that it is lost. When
// the members do not hear each other, both speak to the witness at the same time, and each needs to hear of the other.
func (m *Manager) EchoRenewal(senderReturned bool) {
	if m.Self.Role == fsm.Witness && m.RenewInterval >= WitnessIdleInterval && (senderReturned || m.Since(m.lastStamp) > witnessEchoInterval) {
		m.RenewSoon()
	}
}
