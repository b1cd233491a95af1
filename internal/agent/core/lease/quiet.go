package lease

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// QuietEvery is how often a witness of many clusters is spoken to while nobody needs it.
const QuietEvery = 600 * time.Millisecond

// mirrorAfter is how soon after its last renewal such a witness speaks again when it is spoken to.
const mirrorAfter = 40 * time.Millisecond

// A quiet says how little of a far witness this node needs.
type quiet struct {
	told election.Instant                    // when a witness was last spoken to
	all  map[fsm.InstanceID]election.Instant // the stamp of the last question to which a voter said yes for all groups
}

// wantsQuiet reports whether a node is a witness that others are to speak to seldom. It says so by a lease that is longer
// than the pause.
func (k *Keeper) wantsQuiet(n fsm.Node) bool {
	return n.Role == fsm.Witness && k.Hearing.LeaseOf(n.ID) >= 3*QuietEvery && k.Renew < QuietEvery
}

// Reported tells failure detection if a renewal came from a witness that has to be polled. Call it
// after Hearing.Reported.
func (k *Keeper) Reported(from fsm.InstanceID) {
	if k.wantsQuiet(k.State.Nodes[from]) {
		k.Hearing.ReportedByWitness(from)
	}
}

// needsNone reports whether this node can do without a far witness for now. All members must have been heard a moment ago,
// and a majority of every voter set must have just confirmed everything without it. Not to ask somebody is never a risk:
// it is as if the question was lost.
func (k *Keeper) needsNone(asks bool) bool {
	if k.Since(k.quiet.told) >= QuietEvery || k.Leader.ID.IsZero() || k.Stopping {
		return false
	}
	if k.AnyOther(func(n fsm.Node) bool { return n.Role != fsm.Witness && !k.inContact(n.ID) }) {
		return false
	}
	return !asks || k.backed(k.Log.Last) && (k.Log.Previous.IsZero() || k.backed(k.Log.Previous))
}

// inContact reports whether another node is ready to vote, and renewals pass in both directions. A
// node that has stopped receiving still sends, and only the witness can help to replace it.
func (k *Keeper) inContact(id fsm.InstanceID) bool {
	peer, recently := k.Peer(id), k.Hearing.PollAfter()
	return peer.Health.VoterReady && k.Hearing.HeardWithin(k.Now, id, recently) && peer.HeardUs < max(recently, k.Hearing.LeaseOf(id)/2)
}

// backed reports whether a majority of the set has just confirmed all that this node asks for, without a witness.
func (k *Keeper) backed(set election.VoterSet) bool {
	return set.Most(func(id fsm.InstanceID) bool {
		at, said := k.quiet.all[id]
		return said && k.State.Nodes[id].Role != fsm.Witness && k.Since(at) <= k.Renew*3/2
	})
}

// saidYes notes whether a voter has confirmed all that this node asks for.
func (k *Keeper) saidYes(id fsm.InstanceID, to election.Instant, all bool) {
	if !all {
		delete(k.quiet.all, id)
		return
	}
	k.quiet.all[id] = to
}

// Mirror has a witness of many clusters speak when it is spoken to. What it says of who is alive is then as new as the
// members need it. If the sender is back after half a lease, the last word of the witness may have been that it is lost. When
// the members do not hear each other, both speak to the witness at the same time, and each needs to hear of the other.
func (k *Keeper) Mirror(back bool) {
	if k.Self.Role == fsm.Witness && k.Renew >= QuietEvery && (back || k.Since(k.lastStamp) > mirrorAfter) {
		k.AskSoon()
	}
}
