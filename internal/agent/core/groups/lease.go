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

// A groupLease is this node's right to hold one group. It computes the deadline from the voters'
// replies and tracks the release that must be sent to them.
type groupLease struct {
	*groupEnv
	replies *election.Holder // the voters' replies
	// heldElsewhere lists the addresses that another node might still serve without a quorum
	// (on_quorum_loss: hold). See fsm.State.UnconfirmedHolders.
	heldElsewhere []netip.Addr
	// queueDelay is how long the group's frames can wait in transmit queues after passing the
	// fence, if that is longer than usual. The voters make the next owner wait for this time too.
	queueDelay vipctl.EgressQueueDelay

	// unconfirmedSince is when this node began to hold the group without a majority confirming its
	// lease, or zero if the lease is confirmed. This happens only with on_quorum_loss: hold, which
	// prefers availability to a single owner while no quorum is reachable. A node can continue
	// serving in this way, but never starts serving a group without confirmation.
	unconfirmedSince    election.Instant
	unconfirmedLoggedAt election.Instant // when holding without a quorum was last logged

	releasedAt  election.Instant // when the group was released; zero if there is no release to send
	repeatUntil election.Instant // until when the release is retransmitted
	servedUntil election.Instant // see election.GroupRelease.ServedUntil
	refusal     refusal
}

// unconfirmedLogInterval is how often the log reports that a group is held without a quorum.
const unconfirmedLogInterval = 10 * time.Second

// standaloneLifetime is how long the addresses outlive the process in standalone mode (election:
// vrrp). The deadline advances every second, so it expires only if the process stalls for this
// long. The node then stops serving the group's VIPs and starts over.
const standaloneLifetime = 10 * time.Second

// allowedDeadline returns the time until which this node is allowed to hold the group, and whether
// it is allowed to now. Its counterpart earliestStart returns the time from which it is allowed to.
func (l *groupLease) allowedDeadline() (until election.Instant, ok bool) {
	if l.shared.Standalone {
		return (l.shared.Now - l.shared.Now%election.Instant(time.Second)).Add(standaloneLifetime), true
	}
	return l.replies.Deadline(l.shared.Now, l.shared.VoterLog)
}

func (l *groupLease) earliestStart() (from election.Instant, ok bool) {
	return l.replies.NextLeaseStart(l.shared.Now, l.shared.VoterLog)
}

// updateEpoch records the group's epoch and reports whether it has changed. The current lease
// deadline remains valid, but only the voters' replies for the new epoch can extend it.
func (l *groupLease) updateEpoch(epoch uint64) bool {
	if l.lifecycle.epoch == epoch {
		return false
	}
	l.lifecycle.epoch = epoch
	l.replies.SetEpoch(epoch)
	return true
}

// extend moves the lease deadline of a served group as far as the voters' replies allow. Without
// enough replies, the deadline moves only if canExtendUnconfirmed permits it. An expired deadline
// is never extended. The result reconfirmed is true if a majority has confirmed a group that was
// held without a quorum until now.
func (l *groupLease) extend() (moved, reconfirmed bool) {
	if l.shared.Now >= l.lifecycle.deadline {
		return false, false
	}
	var d election.Instant
	// Compute a new lease deadline only if some voter's reply allows a later one than the current.
	ok := l.shared.Standalone || l.replies.MaxDeadline().After(l.lifecycle.deadline)
	if ok {
		d, ok = l.allowedDeadline()
	}
	switch {
	case ok && d > l.lifecycle.deadline:
		l.lifecycle.markConfirmed()
		reconfirmed = l.clearUnconfirmed("quorum restored; the group's lease is confirmed again")
	case l.canExtendUnconfirmed():
		d = l.shared.Now.Add(l.shared.Lease)
		l.groups.lastUnconfirmedDeadline = max(l.groups.lastUnconfirmedDeadline, d)
		l.markUnconfirmed()
	default:
		return false, false
	}
	l.lifecycle.deadline = d
	return true, reconfirmed
}

// wakeForExtension schedules an open group for when time alone can allow a later deadline.
func (l *groupLease) wakeForExtension() {
	if l.lifecycle.confirmedEpoch != l.lifecycle.epoch {
		if at, ok := l.earliestStart(); ok {
			l.WakeAt(at)
		}
	}
	if holdsOnQuorumLoss(l.def) {
		l.wakeIfFuture(l.unconfirmedExtensionAt())
	}
}

// canExtendUnconfirmed reports whether the lease deadline of an active group may be extended now
// without the voters' confirmation. That requires on_quorum_loss: hold, an imminent deadline, too
// few reachable voters for a quorum, and no sign of a newer assignment. A process that recently
// stalled does not start such extensions, because replies might be waiting unread. The caller has
// already ruled out an expired deadline.
func (l *groupLease) canExtendUnconfirmed() bool {
	switch {
	case !holdsOnQuorumLoss(l.def), !nodeMayHoldUnconfirmed(l.shared), l.lifecycle.phase != active:
		return false
	case l.lifecycle.confirmedEpoch != l.lifecycle.epoch, l.lifecycle.isStale():
		// Do not extend the lease without a quorum: the group has a newer owner assignment than the
		// one that the voters last confirmed.
		return false
	case l.shared.Now < l.unconfirmedExtensionAt():
		return false
	case l.unconfirmedSince == 0 && l.shared.Since(l.groups.lastLateTickAt) < l.shared.Lease:
		return false
	}
	return !l.shared.HasFreshQuorum()
}

// holdsOnQuorumLoss reports whether the group is configured with on_quorum_loss: hold. By default a
// group is released when the quorum is lost.
//
//quorate:rule unconfirmed-only-if-configured
func holdsOnQuorumLoss(def *fsm.Group) bool { return def.OnQuorumLoss == fsm.QuorumLossHold }

// nodeMayHoldUnconfirmed reports whether this node is allowed to hold any group without a quorum. A
// node that was removed from the cluster is not, because the other nodes no longer wait for it to
// release its VIPs. See fsm.State.HeldOn.
//
//quorate:rule removed-node-needs-confirmation
func nodeMayHoldUnconfirmed(s *core.NodeState) bool { return !s.IsSelfRemoved() }

// unconfirmedExtensionAt returns the earliest instant at which this node is allowed to extend its
// own lease deadline without confirmation by a majority (on_quorum_loss: hold). The first such
// extension waits until two consecutive renewals have gone unanswered. Later ones need not wait
// that long.
func (l *groupLease) unconfirmedExtensionAt() election.Instant {
	replyWait := l.shared.RenewInterval / 2 // time for a renewal to be answered
	if l.unconfirmedSince != 0 {
		return l.lifecycle.deadline.Add(replyWait - l.shared.Lease)
	}
	return l.lifecycle.deadline.Add(-replyWait)
}

// markUnconfirmed records that the group is held without a majority confirming its lease. It logs
// an error the first time and then once per unconfirmedLogInterval.
func (l *groupLease) markUnconfirmed() {
	if l.unconfirmedSince == 0 {
		l.unconfirmedSince = l.shared.Now
	} else if l.shared.Since(l.unconfirmedLoggedAt) < unconfirmedLogInterval {
		return
	}
	l.unconfirmedLoggedAt = l.shared.Now
	l.LogForGroup(core.Error, "no quorum: holding the group WITHOUT QUORUM (on_quorum_loss: hold); a node on the "+
		"other side of a network partition may hold the same VIPs", "epoch", l.lifecycle.epoch,
		"addresses", l.def.Addresses, "for", l.shared.Since(l.unconfirmedSince))
}

// clearUnconfirmed records that the group is no longer held without a quorum, and logs msg. It does
// nothing and returns false if the group was not being held that way.
func (l *groupLease) clearUnconfirmed(msg string) bool {
	if l.unconfirmedSince == 0 {
		return false
	}
	l.LogForGroup(core.Warn, msg, "epoch", l.lifecycle.epoch, "for", l.shared.Since(l.unconfirmedSince))
	l.unconfirmedSince = 0
	l.unconfirmedLoggedAt = 0
	return true
}

// onReply handles a voter's reply for this group.
func (l *groupLease) onReply(a election.Answer, ga election.GroupAnswer) {
	switch ga.Verdict {
	case election.VerdictConfirmed:
		l.replies.Confirm(l.shared.Now, a, ga)
	case election.VerdictNotOwner:
		l.onStaleReply(a, ga)
	case election.VerdictOldEpoch:
		// The voter has applied a newer assignment of the group, again to this node. If the lease
		// is still confirmed, keep it until this node applies that assignment too.
		if l.unconfirmedSince != 0 {
			l.onStaleReply(a, ga)
		}
	case election.VerdictClonedInstance, election.VerdictLeaseTooLong:
		l.onRefusal(a, ga)
	}
}

// isReplyRelevant reports whether a voter's reply requires the group's state machine to run. Most
// replies for a group that is being served only repeat what other voters replied to the same
// renewal, and cannot extend the lease deadline. With hundreds of groups, hundreds of these arrive
// per second.
func (l *groupLease) isReplyRelevant(a election.Answer, ga election.GroupAnswer) bool {
	confirmed := l.lifecycle.confirmedEpoch == l.lifecycle.epoch && l.unconfirmedSince == 0
	if ga.Verdict != election.VerdictConfirmed || l.lifecycle.phase != active || !confirmed {
		return true
	}
	singleVoter := len(l.shared.VoterLog.Last.Voters) == 1
	return a.Echo.At.Add(a.Lease).After(l.lifecycle.deadline) && (singleVoter || a.From != l.shared.Self.ID)
}

// onStaleReply handles a reply from a voter that knows a newer assignment of the group than this
// node does. It marks this node's assignment as stale, which makes the node release the group.
func (l *groupLease) onStaleReply(a election.Answer, ga election.GroupAnswer) {
	if ga.Epoch != l.lifecycle.epoch || a.Echo.Boot != l.shared.Boot {
		return
	}
	if changed := l.lifecycle.markStale(); changed {
		l.LogForGroup(core.Info, "a voter reports a newer owner",
			"epoch", l.lifecycle.epoch, "voter", l.shared.NodeName(a.From))
	}
}

// A refusal records why a voter rejects this node's lease requests. It persists until an operator
// fixes the cause.
type refusal struct {
	message     string
	lastSeenAt  election.Instant // when a voter last refused
	loggedEpoch uint64           // the assignment for which the refusal was logged
}

// onRefusal records that a voter has refused the lease, and logs that once per assignment.
func (l *groupLease) onRefusal(a election.Answer, ga election.GroupAnswer) {
	if l.refusal.loggedEpoch == l.lifecycle.epoch {
		l.refusal.lastSeenAt = l.shared.Now
		return
	}
	msg := fmt.Sprintf("voter %s rejects this node's lease: the lease plus its grace period exceeds the cluster's maximum of %v",
		l.shared.NodeName(a.From), l.shared.State.Document.MaxHold)
	if ga.Verdict == election.VerdictClonedInstance {
		msg = fmt.Sprintf("voter %s sees this instance id on two machines: a data_dir was copied to another host. "+
			"Stop one of them and empty its data_dir", l.shared.NodeName(a.From))
	}
	l.refusal = refusal{msg, l.shared.Now, l.lifecycle.epoch}
	l.LogForGroup(core.Error, msg)
}

// release queues a message that tells the voters that the lease is given up. The group's VIPs must
// already be blocked, and its addresses, routes and rules must be gone from the host.
func (l *groupLease) release() {
	l.releasedAt = l.shared.Now
	l.repeatUntil = max(l.shared.Now, l.groups.PreviousRun.InheritedUntil()).Add(l.shared.Lease)
	l.invalidateReplies()
	l.groups.pendingReleases = append(l.groups.pendingReleases, l)
}

// onServiceEnded records until when clients were served, which the next release tells the voters.
func (l *groupLease) onServiceEnded(servedUntil election.Instant) { l.servedUntil = servedUntil }

// invalidateReplies discards the replies to all renewals sent so far, including replies that have
// yet to arrive.
func (l *groupLease) invalidateReplies() {
	l.groups.voters.InvalidateRequests()
	l.replies.RecordRelease(l.shared.Now)
}

// releaseStamp returns the instant at which the group was released. Every retransmission of the
// release carries this same stamp, because a later one would cancel leases requested since then.
//
//quorate:rule repeat-release-with-same-stamp
func (l *groupLease) releaseStamp() election.Instant { return l.releasedAt }

// updateHeldElsewhere reads from the replicated state which of the group's addresses another node
// might still serve without a quorum. It reports whether their number has changed.
func (l *groupLease) updateHeldElsewhere() bool {
	prevCount := len(l.heldElsewhere)
	l.heldElsewhere = nil
	for _, h := range l.shared.State.UnconfirmedHolders(l.def, l.shared.Self.ID) {
		l.heldElsewhere = append(l.heldElsewhere, h.Addresses...)
	}
	return len(l.heldElsewhere) != prevCount
}

// anyHeldElsewhere reports whether another node might still serve one of the addresses without a
// quorum (on_quorum_loss: hold).
func (l *groupLease) anyHeldElsewhere(addrs []vipctl.Address) bool {
	return slices.ContainsFunc(addrs, func(p vipctl.Address) bool {
		return slices.Contains(l.heldElsewhere, p.Prefix.Addr())
	})
}

// setQueueDelay records how long the group's frames can currently wait in transmit queues. It
// reports whether a longer delay has shortened the lease deadline of a group that this node is
// serving.
func (l *groupLease) setQueueDelay(wait vipctl.EgressQueueDelay) (moved bool) {
	prev := max(l.queueDelay.For, election.GraceWithBPFFence)
	l.queueDelay = wait
	if wait.For <= prev {
		return false
	}
	return l.onQueueDelayIncreased(wait.For - prev)
}

// onQueueDelayIncreased handles an increase in the time that frames can spend in this host's
// transmit queues. It invalidates all earlier replies from the voters, because the renewals that
// they answered stated a shorter grace period: the voters would admit the next owner while this
// node's frames are still queued. If this node is serving the group, its lease deadline is
// shortened by the increase.
//
//quorate:rule longer-queue-voids-replies
func (l *groupLease) onQueueDelayIncreased(by time.Duration) (moved bool) {
	l.invalidateReplies()
	l.shared.RenewSoon()
	l.MarkDirty()
	if l.lifecycle.isOpen() {
		l.lifecycle.deadline = l.lifecycle.deadline.Add(-by)
	}
	return l.lifecycle.isOpen()
}

// isQueueDelayTooLong reports whether a transmit queue delays frames for longer than the voters can
// wait. Voters refuse a lease that, with this delay added, exceeds the configured maximum, so this
// node cannot hold a group on such an interface.
func (l *groupLease) isQueueDelayTooLong() bool {
	return l.queueDelay.For > election.GraceWithBPFFence &&
		l.shared.Lease+l.groups.graceFor(l.queueDelay.For) > l.shared.State.Document.MaxHold
}
