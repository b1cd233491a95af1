package services

import (
	"cmp"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A client sends requests to a service periodically, and records the results.
type client struct {
	mu      sync.Mutex
	replies []reply
}

// A reply is the result of one request.
type reply struct {
	sent, at lab.Instant
	server   string // the server that responded
	err      error
}

// startClient calls request periodically until the test ends, one call at a time. Sockets that
// request opens on its own goroutine are in the network namespace of h.
func startClient(t *testing.T, h *lab.Host, interval time.Duration, request func() (server string, err error)) *client {
	t.Helper()
	c := &client{}
	entered := make(chan error)
	done := make(chan struct{})
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		runtime.LockOSThread() // never unlocked, so that the thread exits with the goroutine
		fd, err := unix.Open("/run/netns/"+h.Namespace(), unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err == nil {
			err = unix.Setns(fd, unix.CLONE_NEWNET)
			_ = unix.Close(fd)
		}
		entered <- err
		for err == nil {
			r := reply{sent: lab.Now()}
			r.server, r.err = request()
			r.at = lab.Now()
			c.mu.Lock()
			c.replies = append(c.replies, r)
			c.mu.Unlock()
			select {
			case <-done:
				return
			case <-time.After(interval - r.at.Sub(r.sent)):
			}
		}
	}()
	must.Do(t, <-entered)
	t.Cleanup(func() { close(done); <-ended })
	return c
}

// clientStats summarizes a client's requests over a period.
type clientStats struct {
	requests, failed int
	outage           time.Duration // the longest time between two successful replies
	servers          []string      // the servers that responded, in order
	errors           []string      // without duplicates
}

func (s clientStats) String() string {
	return fmt.Sprintf("%d of %d requests failed, longest outage %v; served by %s; errors: %s",
		s.failed, s.requests, s.outage.Round(time.Millisecond),
		strings.Join(s.servers, " → "), strings.Join(s.errors, "; "))
}

// since summarizes the requests that were sent at or after from.
func (c *client) since(from lab.Instant) (stats clientStats) {
	c.mu.Lock()
	defer c.mu.Unlock()
	lastSuccess := from
	for _, r := range c.replies {
		if r.sent < from {
			continue
		}
		stats.requests++
		if r.err != nil {
			stats.failed++
			if text := r.err.Error(); !slices.Contains(stats.errors, text) {
				stats.errors = append(stats.errors, text)
			}
			continue
		}
		stats.outage = max(stats.outage, r.at.Sub(lastSuccess))
		lastSuccess = r.at
		if len(stats.servers) == 0 || stats.servers[len(stats.servers)-1] != r.server {
			stats.servers = append(stats.servers, r.server)
		}
	}
	stats.outage = max(stats.outage, lab.Now().Sub(lastSuccess))
	return stats
}

// awaitServer waits until the named host, or any host if name is empty, has served several requests
// in a row.
func (c *client) awaitServer(t *testing.T, name string) {
	t.Helper()
	from := lab.Now()
	until(t, cmp.Or(name, "any host")+" serves the client", func() bool { return c.isServedBy(name, from) })
}

// isServedBy reports whether the last requests were all sent after from, and were answered by the
// named host, or by any host if name is empty.
func (c *client) isServedBy(name string, from lab.Instant) bool {
	const enough = 5
	c.mu.Lock()
	defer c.mu.Unlock()
	last := c.replies[max(0, len(c.replies)-enough):]
	return len(last) == enough && !slices.ContainsFunc(last, func(r reply) bool {
		return r.err != nil || r.sent < from || name != "" && r.server != name
	})
}

// servedByOwner waits until the host that holds the VIP serves the client, and returns that host.
// The owner is determined again on each poll, because a busy machine can cause a failover.
func (c *client) servedByOwner(t *testing.T, s *site) (owner *host) {
	t.Helper()
	from := lab.Now()
	until(t, "the owner of the VIP serves the client", func() bool {
		owner = s.awaitOwner(t)
		return c.isServedBy(owner.Name, from)
	})
	return owner
}

// step calls do, waits until the client is served again, and returns the statistics for that
// period.
func (c *client) step(t *testing.T, what string, do func()) clientStats {
	t.Helper()
	from := lab.Now()
	do()
	c.awaitServer(t, "")
	stats := c.since(from)
	t.Logf("%s: %v", what, stats)
	return stats
}

func (s clientStats) checkNoFailures(t *testing.T) {
	t.Helper()
	if s.failed > 0 {
		t.Errorf("%v; want no failed requests", s)
	}
}

// failOwner injects a fault into the current owner, and waits until another host serves the client.
// It returns the host with the fault. The owner is looked up right before the fault, because a busy
// machine can cause a failover at any time.
func (c *client) failOwner(t *testing.T, s *site, what string, inject func(owner *host)) *host {
	t.Helper()
	owner := c.servedByOwner(t, s)
	c.awaitFailover(t, s, what, owner, func() { inject(owner) })
	return owner
}

// awaitFailover calls inject, and waits until a host other than owner serves the client.
func (c *client) awaitFailover(t *testing.T, s *site, what string, owner *host, inject func()) {
	t.Helper()
	from := lab.Now()
	inject()
	until(t, what+": another host serves the client", func() bool {
		next := s.awaitOwner(t)
		return next != owner && c.isServedBy(next.Name, from)
	})
	t.Logf("%s: %v", what, c.since(from))
}
