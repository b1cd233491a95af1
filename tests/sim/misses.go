package sim

import (
	"cmp"
	"fmt"
	"time"

	"github.com/quorate/quorate/internal/util/mapsx"
	"github.com/quorate/quorate/tests/sim/misses"
)

// This file records misses, which package misses defines. Unlike a violation, a miss does not end the
// run, so it cannot hide a later violation.

const (
	healTime = misses.HealTime
	// restTime is how long a cluster must stay at rest after healTime, so that a slowly circling group is noticed.
	restTime = 32 * time.Second
)

// missf records a miss. The caller must make sure that a lasting outage still causes a violation.
func (w *World) missf(format string, args ...any) {
	msg := fmt.Sprintf(format, args...)
	if w.monitor.missed[msg] {
		return
	}
	mapsx.Set(&w.monitor.missed, msg, true)
	w.monitor.firstMiss = cmp.Or(w.monitor.firstMiss, fmt.Sprintf("%v: %s", w.now, msg))
	w.tracef("MISS %s", msg)
}

// lastingf records a miss that has not healed within healTime as a violation.
func (w *World) lastingf(format string, args ...any) {
	w.violatef("not healed after %v: %s", healTime, fmt.Sprintf(format, args...))
}
