package service

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/pace"
)

// This file has the one rule for when a node tries a failed service again. The rule is the same
// whether the node restarts the service in place or takes the group from another node.

// A Cause says how an attempt to run the service failed.
type Cause uint8

const (
	_           Cause = iota
	StartFailed       // the before_active hook failed
	NeverPassed       // an owner-only health check did not pass within its start period
	Crashed           // an owner-only health check had passed, and then failed
	numCauses
)

// Every delay doubles with each consecutive failure.
const (
	// MinDelay lets the leader move the group before the owner restarts the service in place.
	MinDelay = 5 * time.Second
	// After StartFailed the VIPs are down, so another attempt costs nothing.
	maxStartDelay = time.Minute
	maxCrashDelay = 5 * time.Minute
	// MaxDelay applies where an attempt can do harm: it may end a long recovery, or interrupt a
	// service that works.
	MaxDelay             = time.Hour
	minInterruptionDelay = time.Minute

	// StableAfter is how long a service must work for earlier failures to become obsolete.
	StableAfter = time.Minute
)

// A FailedAttempt describes one failure of the service on this node.
type FailedAttempt struct {
	Cause Cause
	At    election.Instant
	Epoch uint64 // the assignment under which the service failed
	// Subject names the hook or the health check, and Detail describes its failure.
	Subject string
	Detail  nodestatus.Failure
	// Round is how long all nodes together need to find that a health check never passes. The delay
	// after NeverPassed is at least that long, so that the group comes to rest on one node.
	Round time.Duration
}

// A Backoff records the failures of a group's service on this node, and says when to try again. Each
// node keeps its own, so a change of the Raft leader does not reset it. The zero Backoff has no
// failures.
type Backoff struct {
	// Last is the latest failure. It is zero if the service has worked on this node since.
	Last FailedAttempt
	// Failures counts the failures since the service last worked on this node, or was stable on another.
	Failures int

	// The latest delay for each cause. One kind of failure neither lengthens nor resets that of another.
	delays [numCauses]time.Duration
	until  election.Instant

	// interruptionDelay replaces a shorter delay while an attempt would interrupt a working service.
	interruptionDelay time.Duration
	wouldInterruptAt  election.Instant // when that was last so; zero if not since Last
}

// After returns the backoff that follows b when an attempt has failed.
func (b Backoff) After(a FailedAttempt) Backoff {
	delay := &b.delays[a.Cause]
	switch a.Cause {
	case StartFailed:
		*delay = pace.Backoff{First: MinDelay, Max: maxStartDelay}.Next(*delay)
	case NeverPassed:
		*delay = pace.Backoff{First: max(MinDelay, a.Round), Max: MaxDelay}.Next(*delay)
	case Crashed:
		*delay = pace.Backoff{First: MinDelay, Max: maxCrashDelay}.Next(*delay)
	}
	switch {
	case b.wouldInterruptAt != 0:
		b.interruptionDelay = pace.Backoff{First: minInterruptionDelay, Max: MaxDelay}.Next(b.interruptionDelay)
	case a.Cause == Crashed: // the service has worked here, so the next attempt is likely to succeed
		b.interruptionDelay = 0
	default:
		b.interruptionDelay = minInterruptionDelay
	}
	b.wouldInterruptAt = 0
	b.Last = a
	b.Failures++
	b.until = a.At.Add(*delay)
	return b
}

// HasFailed reports whether the service failed when this node last ran it.
func (b *Backoff) HasFailed() bool { return b.Last.Cause != 0 }

// SparesWorkingService reports whether the end of the backoff depends on the owner's service.
func (b *Backoff) SparesWorkingService() bool { return b.HasFailed() && b.interruptionDelay > 0 }

// End returns when the node may try again. wouldInterrupt says whether the attempt would take the
// group from a node on which the service works.
func (b *Backoff) End(wouldInterrupt bool) election.Instant {
	if wouldInterrupt && b.SparesWorkingService() {
		return max(b.until, b.Last.At.Add(b.interruptionDelay))
	}
	return b.until
}

// Skip ends the delay early. The next failure still doubles it.
func (b *Backoff) Skip() { b.until = 0 }

// OnWouldInterrupt records that the next attempt would interrupt a working service.
func (b *Backoff) OnWouldInterrupt(now election.Instant) { b.wouldInterruptAt = now }

// OnWorking records that the service has worked on this node for the given time. A service that has
// only just started may yet crash, or may turn out to have interrupted a better one.
func (b *Backoff) OnWorking(d time.Duration) {
	if d >= StableAfter {
		*b = Backoff{}
		return
	}
	b.Last = FailedAttempt{}
	b.Failures = 0
	b.until = 0
	b.delays = [numCauses]time.Duration{Crashed: b.delays[Crashed]}
}

// OnStableElsewhere records that the service has worked on another node for StableAfter. The failures on
// this node then no longer delay a takeover, except one that would interrupt that service. Last remains,
// because this node has yet to show that the service works here.
func (b *Backoff) OnStableElsewhere(now election.Instant) {
	stable := Backoff{Last: b.Last}
	if b.wouldInterruptAt != 0 && now.Sub(b.wouldInterruptAt) < StableAfter {
		stable.interruptionDelay = b.interruptionDelay
		stable.wouldInterruptAt = b.wouldInterruptAt
	}
	*b = stable
}
