package health

import (
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/mapsx"
)

// RunNow requests an extra run of a check. The extra run starts as soon as no other run of the
// check is in progress, and does not count towards rise and fall. A check gets at most one extra
// run per interval; further requests wait for its next scheduled run, unless they are unlimited.
// RunNow does not block.
func (c *Checker) RunNow(r core.RunCheck) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastRequest = r.Gen
	mapsx.Set(&c.requested, r.Check, r.Unlimited || c.requested[r.Check])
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
	for name, isUnlimited := range c.requested {
		switch m := monitors[name]; {
		case m == nil:
		case isUnlimited:
			m.demanded.Notify()
		default:
			m.requested.Notify()
		}
	}
	c.requested = nil
}
