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
		gone, shut, seen election.Instant
		longest          time.Duration
		want             election.Instant
	}{
		{gone: 100 * ms, want: 105 * ms}, {gone: 100 * ms, shut: 99 * ms, want: 104 * ms},
		{gone: 100 * ms, shut: 95 * ms, want: 100 * ms}, {gone: 100 * ms, shut: 50 * ms, want: 100 * ms},
		// The queue holds frames back, and was seen to have sent them, or was not.
		{gone: 100 * ms, shut: 99 * ms, longest: 150 * time.Millisecond, want: 249 * ms},
		{gone: 100 * ms, shut: 99 * ms, seen: 180 * ms, longest: 150 * time.Millisecond, want: 185 * ms},
		{gone: 100 * ms, shut: 99 * ms, seen: 100 * ms, longest: 150 * time.Millisecond, want: 105 * ms},
		{gone: 100 * ms, shut: 99 * ms, seen: 300 * ms, longest: 150 * time.Millisecond, want: 249 * ms},
		{gone: 100 * ms, seen: 90 * ms, longest: 150 * time.Millisecond, want: 250 * ms}, // it is not known when the fence was shut, so what was seen does not count
	} {
		if got := DrainedAt(tt.gone, tt.shut, tt.seen, tt.longest); got != tt.want {
			t.Errorf("gone at %v, shut at %v, drained at %v, at the latest after %v: %v, want %v",
				tt.gone, tt.shut, tt.seen, tt.longest, got, tt.want)
		}
	}
}
