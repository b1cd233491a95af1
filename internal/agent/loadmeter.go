package agent

import (
	"time"

	"github.com/quorate/quorate/election"
)

const (
	// loadWindow is the shortest period over which the load of the event loop is measured. It spans
	// two ticks at the default lease.
	loadWindow = 125 * time.Millisecond
	// saturatedShare is the share of its time above which the loop counts as saturated. The rest is
	// the reserve for work that has already been started, and for other programs.
	saturatedShare = 0.7
)

// A LoadMeter measures how much of its time the event loop works. It counts elapsed time and not
// processor time, so it also notices a loop that has to wait for a processor.
type LoadMeter struct {
	windowStart election.Instant
	busy        time.Duration
}

// Record adds one iteration of the loop. It reports whether the iteration ends a period in which
// the loop was saturated.
func (m *LoadMeter) Record(start, end election.Instant) (saturated bool) {
	// Skip the idle time before a burst of work, which would otherwise hide the burst.
	if start.Sub(m.windowStart) >= 2*loadWindow {
		*m = LoadMeter{windowStart: start}
	}
	m.busy += end.Sub(start)
	elapsed := end.Sub(m.windowStart)
	if elapsed < loadWindow {
		return false
	}
	saturated = m.busy.Seconds() > saturatedShare*elapsed.Seconds()
	*m = LoadMeter{windowStart: end}
	return saturated
}
