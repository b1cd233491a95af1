package pace

import "time"

// A Limiter is a rate limiter that allows bursts (the generic cell rate algorithm). Each action adds
// its cost to a debt, which is repaid as time passes. The cost is the interval between actions at the
// sustained rate, and may differ from one action to the next.
//
// T is a point in time in nanoseconds, such as election.Instant. The zero Limiter has no debt.
type Limiter[T ~int64] struct {
	repaidAt T
}

// Charge records an action at now, whether or not the limit allows it. It returns the start of the
// action's time slot, which is now, or the time at which the earlier debt is repaid.
func (l *Limiter[T]) Charge(now T, cost time.Duration) (start T) {
	start = max(l.repaidAt, now)
	l.repaidAt = start + T(cost)
	return start
}

// AllowedAt returns the earliest time for the next action, if burst actions of the given cost may
// follow each other at once after an idle period. The time may be in the past, or negative.
func (l *Limiter[T]) AllowedAt(burst int, cost time.Duration) T {
	return l.repaidAt - T(burst-1)*T(cost)
}

// IsIdle reports whether the debt is repaid, so that a full burst is allowed.
func (l *Limiter[T]) IsIdle(now T) bool { return now >= l.repaidAt }

// CapDebt forgives the debt that exceeds limit.
func (l *Limiter[T]) CapDebt(now T, limit time.Duration) {
	l.repaidAt = min(l.repaidAt, now+T(limit))
}
