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

// A client asks a service of the address again and again, and notes what it gets.
type client struct {
	mu      sync.Mutex
	replies []reply
}

// A reply is what became of one question.
type reply struct {
	asked, at lab.Instant
	who       string // that served it
	err       error
}

// ask has a host ask a service every so often until the test ends. One question waits for the one
// before. What ask opens is in the host's network, if it does so itself and not in another
// goroutine.
func ask(t *testing.T, h *lab.Host, every time.Duration, ask func() (who string, err error)) *client {
	t.Helper()
	c := &client{}
	entered := make(chan error)
	done := make(chan struct{})
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		runtime.LockOSThread() // and never unlocked: the thread is of no use to others
		fd, err := unix.Open("/run/netns/"+h.Namespace(), unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err == nil {
			err = unix.Setns(fd, unix.CLONE_NEWNET)
			_ = unix.Close(fd)
		}
		entered <- err
		for err == nil {
			r := reply{asked: lab.Now()}
			r.who, r.err = ask()
			r.at = lab.Now()
			c.mu.Lock()
			c.replies = append(c.replies, r)
			c.mu.Unlock()
			select {
			case <-done:
				return
			case <-time.After(every - r.at.Sub(r.asked)):
			}
		}
	}()
	must.Do(t, <-entered)
	t.Cleanup(func() { close(done); <-ended })
	return c
}

// A notice is what a client noticed in a while.
type notice struct {
	asked, failed int
	outage        time.Duration // longest time from one good reply to the next
	who           []string      // who served, in order
	errors        []string      // each kind once
}

func (n notice) String() string {
	return fmt.Sprintf("%d of %d failed, longest %v without; served by %s; %s",
		n.failed, n.asked, n.outage.Round(time.Millisecond),
		strings.Join(n.who, " → "), strings.Join(n.errors, "; "))
}

// since is what the client noticed from an instant on.
func (c *client) since(from lab.Instant) (n notice) {
	c.mu.Lock()
	defer c.mu.Unlock()
	good := from
	for _, r := range c.replies {
		if r.asked < from {
			continue
		}
		n.asked++
		if r.err != nil {
			n.failed++
			if text := r.err.Error(); !slices.Contains(n.errors, text) {
				n.errors = append(n.errors, text)
			}
			continue
		}
		n.outage = max(n.outage, r.at.Sub(good))
		good = r.at
		if len(n.who) == 0 || n.who[len(n.who)-1] != r.who {
			n.who = append(n.who, r.who)
		}
	}
	n.outage = max(n.outage, lab.Now().Sub(good))
	return n
}

// servedBy waits until a host alone has served a client for so many questions in a row.
func (c *client) servedBy(t *testing.T, name string) {
	t.Helper()
	from := lab.Now()
	until(t, cmp.Or(name, "anybody")+" serves", func() bool { return c.isServedBy(name, from) })
}

// isServedBy reports whether the last requests were all sent after from, and were answered by the
// named host, or by any host if name is empty.
func (c *client) isServedBy(name string, from lab.Instant) bool {
	const enough = 5
	c.mu.Lock()
	defer c.mu.Unlock()
	last := c.replies[max(0, len(c.replies)-enough):]
	return len(last) == enough && !slices.ContainsFunc(last, func(r reply) bool {
		return r.err != nil || r.asked < from || name != "" && r.who != name
	})
}

// servedByOwner waits until the host that holds the VIP serves the client, and returns that host.
// The owner is determined again on each poll, because a busy machine can cause a failover.
func (c *client) servedByOwner(t *testing.T, s *site) (owner *host) {
	t.Helper()
	from := lab.Now()
	until(t, "the owner of the VIP serves", func() bool {
		owner = s.answers(t)
		return c.isServedBy(owner.Name, from)
	})
	return owner
}

// step does something to the services, waits until the client is served again, and returns what it
// noticed.
func (c *client) step(t *testing.T, what string, do func()) notice {
	t.Helper()
	from := lab.Now()
	do()
	c.servedBy(t, "")
	n := c.since(from)
	t.Logf("%s: %v", what, n)
	return n
}

func (n notice) nothingFailed(t *testing.T) {
	t.Helper()
	if n.failed > 0 {
		t.Errorf("the client noticed it")
	}
}

// failOwner injects a fault into the current owner, and waits until another host serves the client.
// It returns the host with the fault. The owner is looked up right before the fault, because a busy
// machine can cause a failover at any time.
func (c *client) failOwner(t *testing.T, s *site, what string, inject func(owner *host)) *host {
	t.Helper()
	owner := c.servedByOwner(t, s)
	c.movesFrom(t, s, what, owner, func() { inject(owner) })
	return owner
}

// movesFrom calls inject, and waits until a host other than owner serves the client.
func (c *client) movesFrom(t *testing.T, s *site, what string, owner *host, inject func()) {
	t.Helper()
	from := lab.Now()
	inject()
	until(t, what+": another host serves", func() bool {
		next := s.answers(t)
		return next != owner && c.isServedBy(next.Name, from)
	})
	t.Logf("%s: %v", what, c.since(from))
}
