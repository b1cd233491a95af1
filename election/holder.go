package election

import (
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
)

// maxKept is how many confirmations of one voter a holder keeps. Normally each new one makes the older ones useless. If
// the voter is blocked by other notes, a few matter side by side.
const maxConfirmations = 8

// A Holder keeps the answers that one node has got to its requests for one group. They alone decide whether the node
// may answer for the group, and that is computed anew each time. Nothing is remembered as "started".
//
// A Holder belongs to one goroutine.
type Holder struct {
	boot      BootID
	notBefore Instant // when the process started, or last released the group
	epoch     uint64
	answers   map[fsm.InstanceID][]confirmation
	latest    Instant // the latest deadline of any answer, even of a forgotten one
}

// A confirmation is one voter's yes to one datagram.
type confirmation struct {
	start    Instant // receipt + blocked: it must not be used before
	deadline Instant // sent + the lease stated in that datagram
	log      VoterLog
}

// NewHolder returns the Holder of a process that has started at the given instant. Answers to questions of an earlier
// process do not count (lease.md, V2b).
//
//quorate:rule this-life
func NewHolder(boot BootID, started Instant) *Holder {
	return &Holder{boot: boot, notBefore: started, answers: map[fsm.InstanceID][]confirmation{}}
}

// SetEpoch makes the holder count answers for that epoch only, and forget those for an earlier one. A deadline that was
// already written may run out.
//
//quorate:rule epoch-forgets
func (h *Holder) SetEpoch(epoch uint64) {
	if h.epoch != epoch {
		h.epoch = epoch
		clear(h.answers)
	}
}

// Released forgets every answer, including those that are still on their way. What was asked before the release does
// not count after it (lease.md, V2).
//
//quorate:rule release-forgets
func (h *Holder) Released(at Instant) {
	h.voidBefore(at)
	clear(h.answers)
}

// voidBefore makes answers void that are still on their way, if the questions were asked before the given instant.
//
//quorate:rule release-voids
func (h *Holder) voidBefore(at Instant) { h.notBefore = max(h.notBefore, at) }

// Confirm takes a confirmation of one voter, received at the given instant. It reports whether the answer counts. It
// does not if it is for another boot or another epoch, from the future, or to a question from before the process
// started or last released the group. A late or repeated answer does no harm, and never shortens what a newer one has
// allowed.
func (h *Holder) Confirm(receipt Instant, a Answer, g GroupAnswer) bool {
	if !h.isValidAnswer(receipt, a.Echo, g) {
		return false
	}
	c := h.newConfirmation(receipt, a, g)
	kept := slices.DeleteFunc(h.answers[a.From], func(o confirmation) bool { return o.deadline <= receipt || c.replaces(o, receipt) })
	if len(kept) >= maxConfirmations {
		kept = kept[1:]
	}
	h.answers[a.From], h.latest = append(kept, c), max(h.latest, c.deadline)
	return true
}

// replaces reports whether an earlier answer of the same voter has no further effect beside c. If the earlier one
// allows the group to be held sooner, it matters until c allows it too.
func (c confirmation) replaces(o confirmation, now Instant) bool {
	return o.deadline <= c.deadline && (c.start <= o.start || c.start <= now && c.log.Equal(o.log))
}

// worth returns what one answer allows. Start and deadline must both come from this one answer, and not from two
// answers of the same voter.
//
//quorate:rule one-answer
func (h *Holder) newConfirmation(receipt Instant, a Answer, g GroupAnswer) confirmation {
	return confirmation{
		start:    earliestStart(startBase(a.Echo.At, receipt), g.Blocked),
		deadline: leaseDeadline(deadlineBase(a.Echo.At, receipt), a.Lease),
		log:      a.Log,
	}
}

func (h *Holder) isValidAnswer(receipt Instant, sent Stamp, g GroupAnswer) bool {
	return g.Verdict == Confirmed && h.epoch != 0 && h.isCurrentEpoch(g.Epoch) &&
		h.isCurrentBoot(sent) && isSentBeforeReceipt(sent, receipt) && h.isSentAfterCutoff(sent)
}

// ofThisEpoch reports whether an answer is for the present epoch. A yes to an earlier epoch says nothing about this
// one.
//
//quorate:rule answer-epoch
func (h *Holder) isCurrentEpoch(epoch uint64) bool { return epoch == h.epoch }

// ofThisBoot reports whether an answer is to a question of this boot. Instants of another boot belong to another clock.
//
//quorate:rule answer-boot
func (h *Holder) isCurrentBoot(sent Stamp) bool { return sent.Boot == h.boot }

// notOfTheFuture reports whether the question has been asked by now. Nobody can answer a question before.
//
//quorate:rule answer-not-of-the-future
func isSentBeforeReceipt(sent Stamp, receipt Instant) bool { return sent.At <= receipt }

// askedSince reports whether this process has asked the question, and has asked it since its last release.
//
//quorate:rule answer-since
func (h *Holder) isSentAfterCutoff(sent Stamp) bool { return sent.At > h.notBefore }

// letGoFrom returns the instant from which a holder counts the time until it must have let go. That is the earlier of
// sending and receipt. Every voter counts from the arrival of the question, which is later.
//
//quorate:rule let-go-from-sending
func deadlineBase(sent, receipt Instant) Instant { return min(sent, receipt) }

// claimFrom returns the instant from which a holder counts the time until it may start. That is the later of sending
// and receipt. The voter has counted from the sending of its answer, which is earlier.
//
//quorate:rule claim-from-receipt
func startBase(sent, receipt Instant) Instant { return max(sent, receipt) }

// holdUntil returns when a holder must have let go. It uses the lease that the question stated, because the voter took
// its note for that one. The lease may be another one by now.
//
//quorate:rule stated-lease
func leaseDeadline(from Instant, stated time.Duration) Instant { return from.Add(stated) }

// notBlockedUntil returns when a holder may start by an answer. That is when the longest note of anybody else has run
// out.
//
//quorate:rule start-after-blocked
func earliestStart(from Instant, blocked time.Duration) Instant { return from.Add(blocked) }

// Deadline returns the latest instant until which the answers allow the group to be held at clock reading now, and
// whether that is later than now. own has the voters by the node's own log. Notes of others block at each renewal,
// whether the group is already open or not.
//
//quorate:rule anew
func (h *Holder) Deadline(now Instant, own VoterLog) (Instant, bool) {
	d, ok := h.deadlineAt(now, now, own)
	return d, ok && d.After(now)
}

// Latest returns the latest deadline that any single answer has ever allowed. No Deadline is later.
func (h *Holder) Latest() Instant { return h.latest }

// NextStart returns the earliest instant after now at which the answers at hand
// will allow the group to be held, if there is one.
func (h *Holder) NextStart(now Instant, own VoterLog) (Instant, bool) {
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

// deadlineAt returns what the answers that are unexpired now will allow at the instant at.
func (h *Holder) deadlineAt(now, at Instant, own VoterLog) (Instant, bool) {
	var (
		logBuf   [MaxVoters + 1]VoterLog // and one for the own log
		grantBuf [MaxVoters]leaseGrant
	)
	logs, grants := logBuf[:0], grantBuf[:0]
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
	newest, previous := Required(knownLogs(own, logs))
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

// expired reports whether the lease that an answer confirmed is over. Then neither its vote nor its voter set counts.
// Otherwise a set that was rolled back would never be forgotten.
//
//quorate:rule unexpired
func (c confirmation) isExpired(now Instant) bool { return c.deadline <= now }

// A ballot has the deadline that one voter allows.
type leaseGrant struct {
	voter    fsm.InstanceID
	deadline Instant
}

// majorityDeadline returns the latest instant that a majority of the set allows.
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

// latestOfAll returns the latest deadline that each of need voters allows. The most generous of them does not speak for
// the others.
//
//quorate:rule every-member
func commonDeadline(ascending []Instant, need int) Instant { return ascending[len(ascending)-need] }
