package scenarios

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// On a busy machine any process can stall for a few seconds. With the default lease, the owner then
// loses its group. Most tests prevent that with LongLease. Tests that are about lease expiry need a
// short lease, and use repeatOnStall to detect a stall.

// A stallWatch detects, from the daemons' logs, expired leases and failovers that the test did not
// cause.
type stallWatch struct {
	t       *testing.T
	offsets map[*lab.Node]int // how much of each node's log has been read
	victim  *lab.Node         // the node that the test has made fail, if any
	cause   string            // the first sign of a stall
}

// stallSigns lists the log lines that indicate a stall. A line must contain all strings of an
// entry.
var stallSigns = [][]string{
	{"vip released", "reason=lease-expired"},
	{"msg=assigning", "reason=owner-lost"},
	{"msg=assigning", "reason=not-open"},
	{"lost quorum"},
}

func watchStalls(t *testing.T, c *lab.Cluster) *stallWatch {
	t.Helper()
	w := &stallWatch{t: t, offsets: map[*lab.Node]int{}}
	for _, n := range c.Nodes {
		w.offsets[n] = len(readLog(t, n.Process()))
	}
	return w
}

// stalled reports whether there has been a stall since the watch was created.
func (w *stallWatch) stalled() bool {
	for n, offset := range w.offsets {
		log := readLog(w.t, n.Process())
		w.offsets[n] = len(log)
		for line := range strings.Lines(log[offset:]) {
			if w.victim != nil && (n == w.victim || strings.Contains(line, "from="+w.victim.Name+" ")) {
				continue
			}
			for _, sign := range stallSigns {
				if containsAll(line, sign...) {
					w.invalidate(n.Name + " logged " + strings.TrimSpace(line))
				}
			}
		}
	}
	return w.cause != ""
}

// expectLoss must be called before the test makes n fail. From then on, the loss of n does not
// count as a stall.
func (w *stallWatch) expectLoss(n *lab.Node) {
	w.stalled()
	w.victim = n
}

// invalidate records a stall that the test has detected by other means.
func (w *stallWatch) invalidate(cause string) {
	if w.cause == "" {
		w.cause = cause
	}
}

// waitUntil is like eventually.True for a condition that a stall can make unreachable. It returns
// an error if there is a stall before cond holds.
func (w *stallWatch) waitUntil(desc string, cond func() bool) error {
	w.t.Helper()
	done := false
	waitUntil(w.t, desc, eventually.Slack, func() bool {
		done = cond()
		return done || w.stalled()
	})
	if !done {
		return fmt.Errorf("a stall interrupted the wait until %s", desc)
	}
	return nil
}

// repeatOnStall runs step on a healthy cluster and returns its error. If step fails and there was a
// stall in the meantime, it is repeated, for up to eventually.Slack. step must undo its faults
// before it returns. It must report safety violations through testing.T, so that they are final.
func repeatOnStall(t *testing.T, c *lab.Cluster, step func(*stallWatch) error) error {
	t.Helper()
	waitHealthy(t, c)
	for deadline := lab.Now().Add(eventually.Slack); ; {
		w := watchStalls(t, c)
		err := step(w)
		if err == nil {
			return nil
		}
		waitHealthy(t, c) // a stalled node logs only after it has resumed
		if !w.stalled() || lab.Now() > deadline {
			return err
		}
		eventually.RecordRetry(t, "after a stall (%s): %v", w.cause, err)
	}
}

// killOwner kills the owner's daemon. If the node had just lost a VIP, killOwner restarts it and
// returns an error.
func killOwner(t *testing.T, c *lab.Cluster, w *stallWatch) (*lab.Node, error) {
	t.Helper()
	owner := ownerOf(t, c)
	w.expectLoss(owner)
	must.Do(t, owner.Process().Kill())
	for _, vip := range c.VIPAddrs() {
		if !hasAddress(t, owner, vip) {
			w.invalidate("the owner lost its lease before it was killed")
			must.Do(t, owner.Start())
			return nil, fmt.Errorf("%s is missing on %s right after its daemon was killed, want it to remain",
				vip, owner.Name)
		}
	}
	return owner, nil
}

// restartAfterKill starts a daemon that was killed at the given time. It returns an error unless
// the daemon logs that it has removed the given addresses, which its previous run left behind.
func restartAfterKill(t *testing.T, w *stallWatch, n *lab.Node, killed lab.Instant, stale ...netip.Prefix) error {
	t.Helper()
	offset := len(readLog(t, n.Process()))
	must.Do(t, n.Start())
	waitUntil(t, n.Name+" has started", eventually.Slack, func() bool {
		return strings.Contains(readLog(t, n.Process())[offset:], "quorate started")
	})
	log := readLog(t, n.Process())[offset:]
	for _, a := range stale {
		if !strings.Contains(log, `removed stale addresses from previous run" address=`+a.String()) {
			// The lifetime is 10 s, of which some had passed before the kill.
			if lab.Now().Sub(killed) > 5*time.Second {
				w.invalidate("the addresses may have expired before the restart")
			}
			return fmt.Errorf("after its restart, the log of %s lacks the removal of the stale address %s:\n%s",
				n.Name, a, log)
		}
	}
	return nil
}
