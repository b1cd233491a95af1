package election

import (
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
)

// maxConfirmations limits how many confirmations a Holder stores per voter. A new confirmation
// normally replaces the older ones. Several are kept while the voter tells the holder to wait for
// another node's lease to expire, because an older one may become usable sooner.
const maxConfirmations = 8

// A Holder is the owner's side of the lease protocol for one group. It collects the voters' replies
// to the node's renewals and computes from them alone whether, and until when, the node may serve
// the group. The result is recomputed on every call; a Holder does not remember that serving has
// started.
//
// A Holder is not safe for concurrent use.
type Holder struct {
	boot      BootID
	notBefore Instant // when the process started or last released the group
	epoch     uint64
	answers   map[fsm.InstanceID][]confirmation
	// The latest lease deadline that any voter's reply has allowed, including replies since
	// discarded.
	latest Instant
}

// A confirmation is one voter's positive reply to one renewal datagram.
type confirmation struct {
	// Valid from: receipt of the reply + the wait for other nodes' leases (GroupAnswer.Blocked).
	start Instant
	// When the lease ends: the renewal's send time plus the duration that it requested.
	deadline Instant
	log      VoterLog
}

// NewHolder returns a Holder for a process that started at the given time. It ignores replies to
// renewals from a previous run (lease.md, V2b).
//
//quorate:rule restart-voids-requests
func NewHolder(boot BootID, started Instant) *Holder {
	return &Holder{boot: boot, notBefore: started, answers: map[fsm.InstanceID][]confirmation{}}
}

// SetEpoch makes the holder accept replies only for the given epoch. If the epoch changes, the
// stored replies are discarded. A deadline that was already written to the fence is allowed to run
// to its end.
//
//quorate:rule new-epoch-discards-replies
func (h *Holder) SetEpoch(epoch uint64) {
	if h.epoch != epoch {
		h.epoch = epoch
		clear(h.answers)
	}
}

// RecordRelease records that the node released the group at the given time. It discards all
// replies, including those still in flight: a renewal sent before a release is void after it
// (lease.md, V2).
//
//quorate:rule release-discards-replies
func (h *Holder) RecordRelease(at Instant) {
	h.voidBefore(at)
	clear(h.answers)
}

// voidBefore invalidates in-flight replies to renewals that were sent before the given time.
//
//quorate:rule release-voids-requests
func (h *Holder) voidBefore(at Instant) { h.notBefore = max(h.notBefore, at) }

// Confirm records one voter's reply for the group, received at the given time, and reports whether
// it was accepted. A reply is rejected if it:
//
//   - is not a confirmation
//   - is for another boot of this host, or for another epoch
//   - echoes a timestamp from the future
//   - answers a renewal sent before the process started or last released the group
//
// Late and duplicate replies are harmless, and never shorten the lease that a newer reply has
// granted.
func (h *Holder) Confirm(receipt Instant, a Answer, g GroupAnswer) bool {
	if !h.isValidAnswer(receipt, a.Echo, g) {
		return false
	}
	c := h.newConfirmation(receipt, a, g)
	kept := slices.DeleteFunc(h.answers[a.From], func(o confirmation) bool {
		return o.deadline <= receipt || c.replaces(o, receipt)
	})
	if len(kept) >= maxConfirmations {
		kept = kept[1:]
	}
	h.answers[a.From] = append(kept, c)
	h.latest = max(h.latest, c.deadline)
	return true
}

// replaces reports whether the lease confirmation c makes o, an earlier one from the same voter,
// redundant. If the period that o grants starts earlier, o is still needed until the period of c
// has started too.
func (c confirmation) replaces(o confirmation, now Instant) bool {
	if c.deadline < o.deadline {
		return false
	}
	if c.start <= o.start {
		return true
	}
	return c.start <= now && c.log.Equal(o.log)
}

// newConfirmation returns the lease period that one reply from a voter grants. Start and deadline
// must both come from this reply, never from two different replies of the same voter.
//
//quorate:rule start-and-deadline-from-one-reply
func (h *Holder) newConfirmation(receipt Instant, a Answer, g GroupAnswer) confirmation {
	return confirmation{
		start:    earliestStart(startBase(a.Echo.At, receipt), g.Blocked),
		deadline: leaseDeadline(deadlineBase(a.Echo.At, receipt), a.Lease),
		log:      a.Log,
	}
}

func (h *Holder) isValidAnswer(receipt Instant, sent Timestamp, g GroupAnswer) bool {
	if g.Verdict != VerdictConfirmed || h.epoch == 0 || !h.isCurrentEpoch(g.Epoch) {
		return false
	}
	return h.isCurrentBoot(sent) && isSentBeforeReceipt(sent, receipt) && h.isSentAfterCutoff(sent)
}

// isCurrentEpoch reports whether a reply is for the current epoch. Confirming an earlier assignment
// implies nothing about this one.
//
//quorate:rule reply-matches-epoch
func (h *Holder) isCurrentEpoch(epoch uint64) bool { return epoch == h.epoch }

// isCurrentBoot reports whether the renewal was sent during this boot. Instants from another boot
// belong to a different clock.
//
//quorate:rule reply-matches-boot
func (h *Holder) isCurrentBoot(sent Timestamp) bool { return sent.Boot == h.boot }

// isSentBeforeReceipt reports whether the renewal was sent no later than its reply arrived. A
// genuine reply cannot precede its request.
//
//quorate:rule ignore-future-reply
func isSentBeforeReceipt(sent Timestamp, receipt Instant) bool { return sent.At <= receipt }

// isSentAfterCutoff reports whether this process sent the renewal, and sent it after its last
// release.
//
//quorate:rule ignore-reply-to-void-request
func (h *Holder) isSentAfterCutoff(sent Timestamp) bool { return sent.At > h.notBefore }

// deadlineBase returns the time from which the holder measures its lease: the earlier of sending
// the renewal and receiving the reply. That is safe because every voter measures from a later time,
// the arrival of the renewal.
//
//quorate:rule deadline-from-send-time
func deadlineBase(sent, receipt Instant) Instant { return min(sent, receipt) }

// startBase returns the time from which the holder counts its wait for other nodes' leases
// (GroupAnswer.Blocked): the later of sending the renewal and receiving the reply. The voter
// counted from sending its reply, which is earlier.
//
//quorate:rule start-from-receipt-time
func startBase(sent, receipt Instant) Instant { return max(sent, receipt) }

// leaseDeadline returns when the holder must have stopped serving. It uses the lease duration
// stated in the renewal, because that is the duration that the voter recorded. The configured lease
// may have changed since.
//
//quorate:rule use-requested-lease
func leaseDeadline(from Instant, stated time.Duration) Instant { return from.Add(stated) }

// earliestStart returns when a reply allows the holder to start serving: when every lease that the
// voter has confirmed to another instance has expired.
//
//quorate:rule start-after-blocked
func earliestStart(from Instant, blocked time.Duration) Instant { return from.Add(blocked) }

// Deadline returns until when the node is allowed to hold the group, based on the replies that are
// usable at now, and whether that time is after now. own describes the voter sets in the node's own
// Raft log. A reply that tells the node to wait for another instance's lease is not usable before
// that wait is over, even if the node is already serving the group.
//
//quorate:rule recompute-start-each-renewal
func (h *Holder) Deadline(now Instant, own VoterLog) (Instant, bool) {
	d, ok := h.deadlineAt(now, now, own)
	return d, ok && d.After(now)
}

// MaxDeadline returns the latest deadline that any single reply has ever granted. Deadline never
// returns a later time.
func (h *Holder) MaxDeadline() Instant { return h.latest }

// NextLeaseStart returns the earliest time after now at which the stored replies will allow the
// node to hold the group, or false if there is none.
func (h *Holder) NextLeaseStart(now Instant, own VoterLog) (Instant, bool) {
	var starts []Instant
	for _, confirmations := range h.answers {
		for _, c := range confirmations {
			if c.start > now {
				starts = append(starts, c.start)
			}
		}
	}
	slices.Sort(starts)
	for _, at := range starts {
		if d, ok := h.deadlineAt(now, at, own); ok && d > at {
			return at, true
		}
	}
	return 0, false
}

// deadlineAt returns the lease deadline as it will stand at the instant at, counting only the
// voters' replies that are still unexpired at now.
func (h *Holder) deadlineAt(now, at Instant, own VoterLog) (Instant, bool) {
	var (
		logBuf   [MaxVoters + 1]VoterLog // one extra for the node's own log
		grantBuf [MaxVoters]leaseGrant
	)
	logs := logBuf[:0]
	grants := grantBuf[:0]
	for id, confirmations := range h.answers {
		best := leaseGrant{voter: id}
		for _, c := range confirmations {
			if c.isExpired(now) {
				continue
			}
			logs = append(logs, c.log)
			if c.start <= at {
				best.deadline = max(best.deadline, c.deadline)
			}
		}
		if best.deadline != 0 {
			grants = append(grants, best)
		}
	}
	newest, previous := RequiredVoterSets(knownLogs(own, logs))
	if newest.IsZero() {
		return 0, false
	}
	deadline, ok := majorityDeadline(newest, grants)
	if ok && !previous.IsZero() {
		var earlier Instant
		earlier, ok = majorityDeadline(previous, grants)
		deadline = min(deadline, earlier)
	}
	return deadline, ok
}

// isExpired reports whether the lease that a voter confirmed has ended. An expired confirmation
// does not count towards a majority, and the voter sets (Raft configurations) reported with it are
// ignored. Otherwise the lease holder would forever need a majority of a voter set that Raft has
// since rolled back.
//
//quorate:rule ignore-expired-reply
func (c confirmation) isExpired(now Instant) bool { return c.deadline <= now }

// A leaseGrant is the deadline that one voter allows.
type leaseGrant struct {
	voter    fsm.InstanceID
	deadline Instant
}

// majorityDeadline returns the latest deadline that a majority of the set allows, or false if no
// majority has granted one.
func majorityDeadline(set VoterSet, grants []leaseGrant) (Instant, bool) {
	var buf [MaxVoters]Instant
	deadlines := buf[:0]
	for _, v := range grants {
		if set.Has(v.voter) {
			deadlines = append(deadlines, v.deadline)
		}
	}
	need := set.Majority()
	if len(deadlines) < need {
		return 0, false
	}
	slices.Sort(deadlines)
	return commonDeadline(deadlines, need), true
}

// commonDeadline returns the latest deadline that at least need voters all allow. One voter's later
// deadline cannot make up for another's earlier one.
//
//quorate:rule whole-majority-allows-deadline
func commonDeadline(ascending []Instant, need int) Instant { return ascending[len(ascending)-need] }
