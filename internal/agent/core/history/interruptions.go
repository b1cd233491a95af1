package history

import (
	"math"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// This file records when this node was paused or out of contact, so that it can tell operators why
// a lease expired.

const (
	// maxInterruptions is the number of interruptions that a node remembers.
	maxInterruptions = 32
	// lossCauseThreshold is the packet loss from which an expired lease is attributed to loss.
	lossCauseThreshold = 0.2
	// pauseMemory is the period, in minutes, that LongestPause covers.
	pauseMemory = 10
)

// An interruption is a period in which this node could not renew its leases.
type interruption struct {
	start, end election.Instant
	cause      fsm.LapseCause
}

// An interruptionLog holds this node's recent interruptions.
type interruptionLog struct {
	recent        []interruption   // oldest first
	lastContact   election.Instant // the highest Tick.LastDelivered so far
	lastClockJump time.Duration    // the previous Tick.ClockJump
	// The longest pause in each of the last minutes, indexed by minute modulo pauseMemory.
	pauses [pauseMemory]pause
}

// A pause is a delay of this node's periodic tick.
type pause struct {
	at     election.Instant
	length time.Duration
}

// A Tick holds what this node knows about its own progress at a periodic tick.
type Tick struct {
	Due election.Instant // when the tick was scheduled
	// The latest time at which a majority of the voters is known to have received from this node.
	LastDelivered election.Instant
	// By how much the peers' clocks have jumped ahead of this node's. Several ticks show one jump.
	ClockJump time.Duration
}

// recordInterruptions records the interruptions that a tick reveals.
func (r *Recorder) recordInterruptions(tick Tick) {
	now := r.shared.Now
	log := &r.interruptions
	threshold := r.shared.Lease / 2 // a shorter interruption cannot explain an expired lease
	if late := now.Sub(tick.Due); tick.Due.Sub(r.shared.StartedAt) > core.StartupGrace {
		log.addPause(pause{now, late})
		if late > r.shared.ReportedPauseLag() {
			// The pause began at some point in the renewal interval before the tick was due.
			length := late + r.shared.RenewInterval/2
			log.add(now.Add(-length), now, fsm.LapseCause{Kind: fsm.CausePaused, For: length})
		}
	}
	if tick.ClockJump > max(threshold, log.lastClockJump) {
		log.add(now, now, fsm.LapseCause{Kind: fsm.CauseClockStopped, For: tick.ClockJump})
		log.addPause(pause{now, tick.ClockJump})
	}
	log.lastClockJump = tick.ClockJump
	contact := tick.LastDelivered
	if gap := contact.Sub(log.lastContact); log.lastContact != 0 && gap > threshold+r.shared.RenewInterval {
		log.add(log.lastContact, contact, r.networkCause(log.lastContact, gap-r.shared.RenewInterval))
	}
	log.lastContact = max(log.lastContact, contact)
}

func (l *interruptionLog) add(start, end election.Instant, cause fsm.LapseCause) {
	if len(l.recent) == maxInterruptions {
		l.recent = slices.Delete(l.recent, 0, 1)
	}
	l.recent = append(l.recent, interruption{start, end, cause})
}

func (l *interruptionLog) addPause(p pause) {
	slot := &l.pauses[int(time.Duration(p.at)/time.Minute)%pauseMemory]
	if p.length > slot.length || p.at.Sub(slot.at) > time.Minute {
		*slot = p
	}
}

// networkCause classifies a period without contact in which this node was running.
func (r *Recorder) networkCause(start election.Instant, length time.Duration) fsm.LapseCause {
	if loss := r.links.MajorityLoss(start); loss >= lossCauseThreshold {
		return fsm.LapseCause{Kind: fsm.CausePacketLoss, LossPercent: uint8(math.Round(100 * loss))}
	}
	return fsm.LapseCause{Kind: fsm.CauseUnreachable, For: length}
}

// causeOfExpiry returns why this node did not renew a lease with the given deadline, or the zero
// Cause if it has observed nothing that explains it.
func (r *Recorder) causeOfExpiry(deadline election.Instant) fsm.LapseCause {
	from := deadline.Add(-r.shared.Lease)
	to := deadline.Add(r.shared.Lease)
	var best interruption
	for _, in := range r.interruptions.recent {
		if in.end >= from && in.start <= to && in.weight() > best.weight() {
			best = in
		}
	}
	// Packet loss can cost a lease without a long silence, and makes a short stall matter.
	if best.cause.For < r.shared.Lease-r.shared.RenewInterval {
		if c := r.networkCause(from, 0); c.Kind == fsm.CausePacketLoss {
			return c
		}
	}
	return best.cause
}

// weight orders overlapping interruptions by how well they explain an expired lease: the longest
// wins. A pause counts double, because it causes a slightly longer loss of contact, and also makes
// the peers' clocks appear to jump when their queued datagrams are read.
func (in interruption) weight() time.Duration {
	length := max(in.cause.For, in.end.Sub(in.start))
	if in.cause.Kind == fsm.CausePaused {
		return 2 * length
	}
	return length
}

// LongestPause returns the longest time for which this node did not run in the last ten minutes.
func (r *Recorder) LongestPause(now election.Instant) (longest time.Duration) {
	for _, p := range r.interruptions.pauses {
		if now.Sub(p.at) <= pauseMemory*time.Minute {
			longest = max(longest, p.length)
		}
	}
	return longest
}
