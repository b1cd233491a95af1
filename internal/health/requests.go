package health

import (
	"slices"

	"github.com/quorate/quorate/internal/agent/core"
)

// RunNow requests an extra run of a check. The extra run starts as soon as no other run of the
// check is in progress, and does not count towards rise and fall. A check gets at most one extra
// run per interval; further requests wait for its next scheduled run. RunNow does not block.
func (c *Checker) RunNow(r core.RunCheck) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastRequest = r.Gen
	if !slices.Contains(c.requested, r.Check) {
		c.requested = append(c.requested, r.Check)
	}
	c.hasRequests.Notify()
}

// latestRequest returns the number of the latest request, for any check. A run that starts now
// satisfies all requests up to that number.
func (c *Checker) latestRequest() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lastRequest
}

// forwardRequests passes the pending requests to their monitors. A check without a monitor needs
// none, because a new monitor begins with a run.
func (c *Checker) forwardRequests(monitors map[string]*monitor) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range c.requested {
		if m := monitors[name]; m != nil {
			m.requested.Notify()
		}
	}
	c.requested = nil
}
