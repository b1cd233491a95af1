package groups

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// A permit is the right to hold a group here. It knows until when the voters allow that, and what to tell them.
type groupLease struct {
	groupEnv
	replies *election.Holder // of the voters
	// awaits has the addresses that another node may still hold without proof: see fsm.State.Awaited.
	heldElsewhere []netip.Addr
	// queue is how long frames of the group can wait below the fence, if that is longer than usual. The voters wait for these
	// frames too.
	queueDelay vipctl.Wait

	// unproven is since when the group has been open without the confirmation of a majority, or zero. That happens only if the
	// document prefers service to a single owner while no majority can be heard (`on_quorum_loss: hold`). A node that has such a
	// group open with proof may then go on without it. No node opens a group without proof.
	unconfirmedSince    election.Instant
	unconfirmedLoggedAt election.Instant // when people were last told so

	releasedAt  election.Instant // when the group was let go; zero if the voters need not know
	repeatUntil election.Instant // until then the release is repeated
	refusal     refusal
}

// unprovenEvery is how often people are told that a group is held without proof.
const unconfirmedLogInterval = 10 * time.Second

// aloneFor is how long the addresses stay on a host after its process has died, if there is no cluster. The deadline moves on every
// second. So it only passes if the process stood still for as long, and then the group begins anew.
const standaloneLifetime = 10 * time.Second

// allows returns until when the group may be held now, and start from when on it may be held.
func (l *groupLease) allowedDeadline() (until election.Instant, ok bool) {
	if l.Unfenced {
		return (l.Now - l.Now%election.Instant(time.Second)).Add(standaloneLifetime), true
	}
	return l.replies.Deadline(l.Now, l.VoterLog)
}

func (l *groupLease) earliestStart() (from election.Instant, ok bool) {
	return l.replies.NextStart(l.Now, l.VoterLog)
}

// renamed takes the epoch that was applied, and reports whether it is a new one. An open deadline stays as it is, and only
// answers for the new epoch extend it.
func (l *groupLease) updateEpoch(epoch uint64) bool {
	if l.epoch == epoch {
		return false
	}
	l.epoch = epoch
	l.replies.SetEpoch(epoch)
	return true
}

// extend moves the deadline of an open group as far as the answers allow. Without enough answers the deadline moves only if the
// document asks to hold the group without proof (mayHoldOn). A group whose deadline has passed is never opened again here.
// regained means that the group was held without proof until now.
func (l *groupLease) extend() (moved, reconfirmed bool) {
	if l.Now >= l.deadline {
		return false, false
	}
	var d election.Instant
	ok := l.Unfenced || l.replies.Latest().After(l.deadline) // otherwise no answer has come that could move it
	if ok {
		d, ok = l.allowedDeadline()
	}
	switch {
	case ok && d > l.deadline:
		l.markConfirmed()
		reconfirmed = l.clearUnconfirmed("a majority confirms the group again that was held without proof")
	case l.canExtendUnconfirmed():
		d = l.Now.Add(l.Lease)
		l.groups.lastUnconfirmedDeadline = max(l.groups.lastUnconfirmedDeadline, d)
		l.markUnconfirmed()
	default:
		return false, false
	}
	l.deadline = d
	return true, reconfirmed
}

// mayHoldOn reports whether the deadline of an open group may move without proof now. The document must ask for that, and the
// deadline must be near. So few voters must be heard that there can be no answers, and nothing that was heard may speak against
// it. A process that was late does not begin to hold without proof, because the answers may be there without having been read.
// And if the deadline has passed, the group was let go.
func (l *groupLease) canExtendUnconfirmed() bool {
	switch {
	case !holdsOnQuorumLoss(l.def), !nodeMayHoldUnconfirmed(l.NodeState), l.phase != active:
		return false
	case l.confirmedEpoch != l.epoch, l.isStale(): // an owner was named since then
		return false
	case l.Now < l.unconfirmedExtensionAt():
		return false
	case l.unconfirmedSince == 0 && l.Since(l.groups.lastLateTickAt) < l.Lease:
		return false
	}
	return !l.HasFreshQuorum()
}

// holdAsked reports whether the document asks to hold the group without proof. Without the key, the group is released.
//
//quorate:rule hold-asked
func holdsOnQuorumLoss(def *fsm.Group) bool { return def.OnQuorumLoss == fsm.QuorumLossHold }

// mayOutlast reports whether this node may hold anything on without proof. A node that was removed from the cluster may not, because the
// others do not wait for it any more: see fsm.State.HeldOn.
//
//quorate:rule removed-holds-by-proof
func nodeMayHoldUnconfirmed(s *core.NodeState) bool { return !s.IsSelfRemoved() }

// holdOnAt returns from when the deadline of an open group may move without proof. At first that is so late that two renewals in
// a row have brought no answer. Once the group is held without proof, there is no need to wait.
func (l *groupLease) unconfirmedExtensionAt() election.Instant {
	if l.unconfirmedSince != 0 {
		return l.deadline.Add(l.RenewInterval/2 - l.Lease)
	}
	return l.deadline.Add(-l.RenewInterval / 2)
}

// holdOn tells people, at once and then repeatedly, that the group is held without proof.
func (l *groupLease) markUnconfirmed() {
	if l.unconfirmedSince == 0 {
		l.unconfirmedSince = l.Now
	} else if l.Since(l.unconfirmedLoggedAt) < unconfirmedLogInterval {
		return
	}
	l.unconfirmedLoggedAt = l.Now
	l.LogForGroup(core.Error, "no majority of voters is heard, and the group is held WITHOUT PROOF (on_quorum_loss: hold): "+
		"on the other side of a cut another node may answer for the same addresses", "epoch", l.epoch,
		"addresses", l.def.Addresses, "for", l.Since(l.unconfirmedSince))
}

// endUnproven notes that the group is no longer held without proof, and tells people why. It returns false if the group was not
// held so.
func (l *groupLease) clearUnconfirmed(msg string) bool {
	if l.unconfirmedSince == 0 {
		return false
	}
	l.LogForGroup(core.Warn, msg, "epoch", l.epoch, "for", l.Since(l.unconfirmedSince))
	l.unconfirmedSince, l.unconfirmedLoggedAt = 0, 0
	return true
}

// answered takes a voter's answer.
func (l *groupLease) onReply(a election.Answer, ga election.GroupAnswer) {
	switch ga.Verdict {
	case election.Confirmed:
		l.replies.Confirm(l.Now, a, ga)
	case election.Stale:
		l.onStaleReply(a, ga)
	case election.Renewed: // a group with proof is held until this node applies the new epoch
		if l.unconfirmedSince != 0 {
			l.onStaleReply(a, ga)
		}
	case election.Cloned, election.TooLong:
		l.onRefusal(a, ga)
	}
}

// matters reports whether an answer is a reason to look at the group. Most answers for an open group only repeat what other
// voters have said to the same question, and cannot move its deadline. With hundreds of groups there are hundreds of these a
// second.
func (l *groupLease) isReplyRelevant(a election.Answer, ga election.GroupAnswer) bool {
	if ga.Verdict != election.Confirmed || l.phase != active || l.confirmedEpoch != l.epoch || l.unconfirmedSince != 0 {
		return true
	}
	singleVoter := len(l.VoterLog.Last.Voters) == 1
	return a.Echo.At.Add(a.Lease).After(l.deadline) && (singleVoter || a.From != l.Self.ID)
}

// calledStale is called when a voter has applied a newer epoch than this node asked for. Then another owner was named, and this
// node lets go.
func (l *groupLease) onStaleReply(a election.Answer, ga election.GroupAnswer) {
	if ga.Epoch == l.epoch && a.Echo.Boot == l.Boot && l.markStale() {
		l.LogForGroup(core.Info, "a voter knows a newer owner", "epoch", l.epoch, "voter", l.NodeName(a.From))
	}
}

// A refusal is why a voter does not confirm what this node asks for, until an operator has mended that.
type refusal struct {
	message     string
	lastSeenAt  election.Instant // when a voter last said so
	loggedEpoch uint64           // the one in which the log has it
}

// complain notes why a voter refuses, and tells people once in an epoch.
func (l *groupLease) onRefusal(a election.Answer, ga election.GroupAnswer) {
	if l.refusal.loggedEpoch == l.epoch {
		l.refusal.lastSeenAt = l.Now
		return
	}
	msg := fmt.Sprintf("voter %s refuses this node's lease: with its grace it is longer than the %v that the cluster allows", l.NodeName(a.From), l.State.Document.MaxHold)
	if ga.Verdict == election.Cloned {
		msg = fmt.Sprintf("voter %s hears this instance id from two machines: one data_dir was copied to another host; "+
			"stop one of them and give it an empty data_dir", l.NodeName(a.From))
	}
	l.refusal = refusal{msg, l.Now, l.epoch}
	l.LogForGroup(core.Error, msg)
}

// release tells the voters that now the fence is shut and nothing of the group is on the host.
func (l *groupLease) release() {
	l.enterPhase(idle, l.Now)
	l.deadline = 0
	l.releasedAt, l.repeatUntil = l.Now, max(l.Now, l.groups.PreviousRun.InheritedUntil()).Add(l.Lease)
	l.invalidateReplies()
	l.groups.pendingReleases = append(l.groups.pendingReleases, l)
}

// void makes all answers void to questions that were asked until now.
func (l *groupLease) invalidateReplies() {
	l.groups.voters.InvalidateRequests()
	l.replies.Released(l.Now)
}

// releaseStamp returns the instant at which the group was let go. Every repetition of the release has the same one. A later one
// would void what was asked since then.
//
//quorate:rule release-stamp
func (l *groupLease) releaseStamp() election.Instant { return l.releasedAt }

// await takes from the applied state which addresses of the group another node may still hold without proof. It reports whether
// that has changed.
func (l *groupLease) updateHeldElsewhere() bool {
	prevCount := len(l.heldElsewhere)
	l.heldElsewhere = nil
	for _, h := range l.State.Awaited(l.def, l.Self.ID) {
		l.heldElsewhere = append(l.heldElsewhere, h.Addresses...)
	}
	return len(l.heldElsewhere) != prevCount
}

// heldOn reports whether another node may still hold one of these addresses without proof.
func (l *groupLease) anyHeldElsewhere(addrs []vipctl.Address) bool {
	return slices.ContainsFunc(addrs, func(p vipctl.Address) bool { return slices.Contains(l.heldElsewhere, p.Prefix.Addr()) })
}

// gauge notes for how long the group's frames can wait now. It reports whether that has moved the deadline of an open group.
func (l *groupLease) setQueueDelay(wait vipctl.Wait) (moved bool) {
	prev := max(l.queueDelay.For, election.GraceBPF)
	l.queueDelay = wait
	if wait.For <= prev {
		return false
	}
	return l.onQueueDelayIncreased(wait.For - prev)
}

// lengthened makes earlier answers void. With those questions the voters were told of a shorter queue, so their notes end too
// early. The deadline of an open group moves forward by the difference.
//
//quorate:rule queue-lengthened
func (l *groupLease) onQueueDelayIncreased(by time.Duration) (moved bool) {
	l.invalidateReplies()
	l.RenewSoon()
	l.MarkDirty()
	if l.isOpen() {
		l.deadline = l.deadline.Add(-by)
	}
	return l.isOpen()
}

// tooLong reports whether a queue holds frames back for longer than the voters can wait. They confirm no hold above the
// document's bound. So this node holds nothing on such a device.
func (l *groupLease) isQueueDelayTooLong() bool {
	return l.queueDelay.For > election.GraceBPF && l.Lease+l.groups.graceFor(l.queueDelay.For) > l.State.Document.MaxHold
}
