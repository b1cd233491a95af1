package service

import (
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
)

// A backoffRun plays attempts against a Backoff. Each attempt begins when the previous delay ends.
type backoffRun struct {
	Backoff
	now election.Instant
}

const testRound = 100 * time.Second

// fail records a failure, and returns the delay after it.
func (r *backoffRun) fail(cause Cause, wouldInterrupt bool) time.Duration {
	r.now = r.now.Add(time.Second)
	if cause == Crashed {
		r.OnWorking(time.Second)
	}
	r.Backoff = r.After(FailedAttempt{Cause: cause, At: r.now, Round: testRound})
	delay := r.End(wouldInterrupt).Sub(r.now)
	r.now = r.now.Add(delay)
	if wouldInterrupt {
		r.OnWouldInterrupt(r.now)
	}
	return delay
}

// failRepeatedly returns the delays after n failures, in seconds.
func (r *backoffRun) failRepeatedly(n int, cause Cause, wouldInterrupt bool) (seconds []int) {
	for range n {
		seconds = append(seconds, int(r.fail(cause, wouldInterrupt).Seconds()))
	}
	return seconds
}

func TestBackoffDelays(t *testing.T) {
	for _, tt := range []struct {
		name           string
		cause          Cause
		wouldInterrupt bool
		want           []int
	}{
		{"before_active fails", StartFailed, false, []int{5, 10, 20, 40, 60, 60}},
		{"the service crashes soon", Crashed, false, []int{5, 10, 20, 40, 80, 160, 300, 300}},
		{"the check never passes", NeverPassed, false, []int{100, 200, 400, 800, 1600, 3200, 3600, 3600}},
		{"failed starts interrupt the owner", StartFailed, true, []int{60, 120, 240, 480, 960, 1920, 3600, 3600}},
		{"crashes interrupt the owner", Crashed, true, []int{5, 60, 120, 240, 480, 960, 1920, 3600}},
	} {
		var r backoffRun
		if got := r.failRepeatedly(len(tt.want), tt.cause, tt.wouldInterrupt); !slices.Equal(got, tt.want) {
			t.Errorf("%s: delays in seconds = %v, want %v", tt.name, got, tt.want)
		}
	}
}

func TestObsoleteFailuresDoNotCount(t *testing.T) {
	for name, makeObsolete := range map[string]func(*backoffRun){
		"here":            func(r *backoffRun) { r.OnWorking(StableAfter) },
		"on another node": func(r *backoffRun) { r.OnStableElsewhere(r.now) },
	} {
		for _, earlier := range []Cause{StartFailed, NeverPassed, Crashed} {
			for _, next := range []Cause{StartFailed, Crashed} {
				var r backoffRun
				r.failRepeatedly(10, earlier, false)
				makeObsolete(&r)
				if end := r.End(false); end != 0 {
					t.Errorf("End(false) = %v after the service was stable %s, want zero", end, name)
				}
				if got := r.fail(next, false); got != MinDelay {
					t.Errorf("delay after the causes %d and %d, with a stable service %s in between = %v, want %v",
						earlier, next, name, got, MinDelay)
				}
			}
		}
	}
}

// A long delay of one kind must not carry over to a failure that deserves a short one.
func TestBackoffAfterAnotherCause(t *testing.T) {
	for _, tt := range []struct {
		name           string
		earlier, next  Cause
		wouldInterrupt bool
		want           time.Duration
	}{
		{"a crash after a mistyped check", NeverPassed, Crashed, false, MinDelay},
		{"a failed start after a mistyped check", NeverPassed, StartFailed, false, MinDelay},
		{"the first interruption after failures at a cold start", StartFailed, StartFailed, true, time.Minute},
	} {
		var r backoffRun
		r.failRepeatedly(10, tt.earlier, false)
		if got := r.fail(tt.next, tt.wouldInterrupt); got != tt.want {
			t.Errorf("delay after %s = %v, want %v", tt.name, got, tt.want)
		}
	}
}

// A start that fails after an interrupted recovery must not keep the next recovery from finishing.
func TestFailedStartKeepsRecoveryDelay(t *testing.T) {
	var r backoffRun
	r.failRepeatedly(2, NeverPassed, false)
	r.fail(StartFailed, false)
	if got, want := r.fail(NeverPassed, false), 4*testRound; got != want {
		t.Errorf("delay after the third health check that never passed = %v, want %v", got, want)
	}
}

func TestInterruptionsCountOnlyWhileConsecutive(t *testing.T) {
	var r backoffRun
	r.failRepeatedly(3, StartFailed, true)
	r.OnStableElsewhere(r.now) // as it is between any two interruptions
	if got, want := r.fail(StartFailed, true), 8*time.Minute; got != want {
		t.Errorf("delay after the fourth interruption = %v, want %v", got, want)
	}
	r.now = r.now.Add(StableAfter)
	r.OnStableElsewhere(r.now)
	if got := r.fail(StartFailed, true); got != time.Minute {
		t.Errorf("delay after an interruption of an owner that had recovered = %v, want 1m", got)
	}
}
