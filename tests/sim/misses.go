package sim

import (
	"cmp"
	"fmt"
	"time"

	"github.com/quorate/quorate/internal/util/mapsx"
)

// A miss is a missed target that leaves the cluster safe and heals by itself: an outage that exceeds
// its bound, a needless move, or another successor than the forecast one. Unlike a violation, a miss
// does not end the run, so it cannot hide a later violation. A search of new seeds tolerates a few
// misses, and all other tests tolerate none.

// healTime is how long a cluster has to recover from a miss, while the faults stay as they are. What
// is still wrong after that time is a violation.
const healTime = time.Minute

// missf records a miss. Unless the miss is already over, the caller must check that it heals.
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
