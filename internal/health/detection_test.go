package health

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// TestDetectionTime checks that fsm.Check.DetectionTime is exactly the time that the monitor takes
// if a service hangs right after a successful run.
func TestDetectionTime(t *testing.T) {
	const ms = time.Millisecond
	// A real run returns a moment after its timeout, and so after a start that is due at that time.
	const latency = time.Microsecond
	hang := func(ctx context.Context) error {
		defer time.Sleep(latency)
		return waitForTimeout(ctx)
	}
	for _, tt := range []struct {
		interval, timeout time.Duration
		fall              int
		want              time.Duration
	}{
		{1000 * ms, 500 * ms, 3, 3500 * ms},
		{1000 * ms, 999 * ms, 3, 3999 * ms},
		{1000 * ms, 1000 * ms, 3, 6000 * ms},
		{1000 * ms, 2500 * ms, 2, 6500 * ms},
		{1000 * ms, 4000 * ms, 3, 15000 * ms},
		{1000 * ms, 4000 * ms, 1, 5000 * ms},
		{100 * ms, 100 * ms, 10, 2000 * ms},
	} {
		t.Run(fmt.Sprintf("interval %s timeout %s fall %d", tt.interval, tt.timeout, tt.fall), func(t *testing.T) {
			c := check("web")
			c.Interval = tt.interval
			c.Timeout = tt.timeout
			c.Fall = tt.fall
			if got := c.DetectionTime(); got != tt.want {
				t.Errorf("DetectionTime() = %s, want %s", got, tt.want)
			}
			synctest.Test(t, func(t *testing.T) {
				h := start(t, document(c), map[string]func(context.Context) error{"web": pass})
				time.Sleep(5*c.Interval - scheduleJitter(c.Name, c.Interval)) // until a run starts
				h.expectReports(t, "web true")
				h.setProbe("web", hang)
				time.Sleep(tt.want)
				h.expectReports(t)
				time.Sleep(latency)
				h.expectReports(t, fmt.Sprintf("web false timed out (timeout %s)", c.Timeout))
			})
		})
	}
}
