package inherit

import (
	"testing"
	"time"

	"github.com/quorate/quorate/election"
)

// The next owner must wait until the frames that passed the fence have left the host. The wait
// counts from the closing of the fence, if that time is known, and never ends before the addresses
// are removed.
func TestDrainedAt(t *testing.T) {
	const ms = election.Instant(time.Millisecond)
	for _, tt := range []struct {
		removed, closed, drained election.Instant
		maxDelay                 time.Duration
		want                     election.Instant
	}{
		{removed: 100 * ms, want: 105 * ms},
		{removed: 100 * ms, closed: 99 * ms, want: 104 * ms},
		{removed: 100 * ms, closed: 95 * ms, want: 100 * ms},
		{removed: 100 * ms, closed: 50 * ms, want: 100 * ms},
		// The queue delays frames, with and without a confirmation that it has drained.
		{removed: 100 * ms, closed: 99 * ms, maxDelay: 150 * time.Millisecond, want: 249 * ms},
		{removed: 100 * ms, closed: 99 * ms, drained: 180 * ms, maxDelay: 150 * time.Millisecond, want: 185 * ms},
		{removed: 100 * ms, closed: 99 * ms, drained: 100 * ms, maxDelay: 150 * time.Millisecond, want: 105 * ms},
		{removed: 100 * ms, closed: 99 * ms, drained: 300 * ms, maxDelay: 150 * time.Millisecond, want: 249 * ms},
		// The confirmation does not count if the time at which the fence closed is unknown.
		{removed: 100 * ms, drained: 90 * ms, maxDelay: 150 * time.Millisecond, want: 250 * ms},
	} {
		if got := DrainedAt(tt.removed, tt.closed, tt.drained, tt.maxDelay); got != tt.want {
			t.Errorf("DrainedAt(removed %v, closed %v, drained %v, max delay %v) = %v, want %v",
				tt.removed, tt.closed, tt.drained, tt.maxDelay, got, tt.want)
		}
	}
}
