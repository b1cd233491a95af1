package bubble

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/cluster"
	"github.com/quorate/quorate/tests/sim/misses"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A testCluster holds the hosts and the network of one bubble. Only the test's goroutine may use
// it.
type testCluster struct {
	t        *testing.T
	seed     uint64
	rng      *rand.Rand
	verbose  bool
	checker  *checker
	net      *network
	hosts    []*host
	founders int            // number of hosts that bootstrap the cluster; the others join
	witness  *sharedWitness // the one in the hosts' files; nil if the cluster has no shared witness
	lease    time.Duration  // lease of all hosts; if zero, the constants lease and renew apply
	keys     peerlink.Keys
	rekeys   bool // the hosts use key files, so that the key can be rotated
	// witnesses includes those that have been replaced.
	witnesses []*sharedWitness
	// autoRejoin sets auto_rejoin on every host.
	autoRejoin bool
	slowDisks  atomic.Bool
	due        []scheduledAction
	stats      stats
	// editConfig, if not nil, modifies the configuration of each process before it starts.
	editConfig func(*process, *cluster.Config)
}

// stats holds the measurements of one or more runs.
type stats struct {
	takeovers map[string][]time.Duration // failover times by kind of owner loss
	settled   []time.Duration            // times to settle after the faults ended
	faults    int
	opened    int // number of times that a fence was opened
	sent      int // announcements and adverts that left a host
	dropped   int // those that a fence dropped because the process was delayed before sending
}

// A scheduledAction is a function that the test's goroutine calls at a later time.
type scheduledAction struct {
	at time.Duration
	do func()
}

// newCluster creates n hosts without starting them. It must be called in a bubble. When the test
// ends, every safety violation fails it, except those that it has passed to excuseViolations.
func newCluster(t *testing.T, n int, seed uint64) *testCluster {
	numRuns.Add(1)
	c := &testCluster{
		t:        t,
		seed:     seed,
		rng:      rand.New(rand.NewPCG(seed, 1)),
		checker:  newChecker(),
		net:      newNetwork(seed),
		founders: n,
		stats:    stats{takeovers: map[string][]time.Duration{}},
	}
	t.Cleanup(c.reportViolations)
	var err error
	if c.keys, err = peerlink.ParseKeys(peerlink.GenerateKey()); err != nil {
		t.Fatal(err)
	}
	base := memoryDir(t)
	for i := range n {
		k := newKernel(c.checker, i, c.jitter(time.Second, time.Hour), c.randomClockRate())
		c.hosts = append(c.hosts, &host{
			c:       c,
			i:       i,
			kernel:  k,
			drive:   drive{c: c},
			dir:     dirOf(base, i),
			keyFile: dirOf(base, i) + ".key",
			role:    fsm.Member,
			addr:    netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}), 7950),
		})
		must.Do(t, c.keys.Write(c.hosts[i].keyFile))
	}
	return c
}

// reportViolations fails the test if a safety violation is on record.
func (c *testCluster) reportViolations() {
	violations := c.checker.recordedViolations()
	if len(violations) == 0 {
		return
	}
	if !c.t.Failed() {
		c.t.Logf("trace of seed %d:\n%s", c.seed, c.checker.traceText())
	}
	c.t.Errorf("seed %d: safety violations, want none:\n%s", c.seed, strings.Join(violations, "\n"))
}

// excuseViolations deletes the violations so far that contain what, because the test expects them.
func (c *testCluster) excuseViolations(what string) {
	c.checker.mu.Lock()
	defer c.checker.mu.Unlock()
	c.checker.violations = slices.DeleteFunc(c.checker.violations, func(v string) bool {
		return strings.Contains(v, what)
	})
}

// memoryDir returns a temporary directory, on an in-memory file system if there is one, because
// each run writes thousands of times.
func memoryDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "quorate-bubble-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// peersOf returns the configured peers of h: the founders, h itself and its extraPeers.
func (c *testCluster) peersOf(h *host) (peers []netip.AddrPort) {
	for _, o := range c.hosts {
		if o.i < c.founders || o == h || slices.Contains(h.extraPeers, o) {
			peers = append(peers, o.addr)
		}
	}
	return peers
}

func (c *testCluster) jitter(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(c.rng.Int64N(int64(hi-lo)))
}

// randomClockRate returns the speed of a machine's clock, which is off by up to 0.4%.
func (c *testCluster) randomClockRate() float64 { return 1 + (c.rng.Float64()-0.5)*0.008 }

func (c *testCluster) chance(p float64) bool { return c.rng.Float64() < p }

// later schedules do to run on the test's goroutine after d.
func (c *testCluster) later(d time.Duration, do func()) {
	c.due = append(c.due, scheduledAction{c.checker.now() + d, do})
}

// run advances time by d, and runs the scheduled actions that become due.
func (c *testCluster) run(d time.Duration) {
	end := c.checker.now() + d
	for {
		next := -1
		at := end
		for i, e := range c.due {
			if e.at <= at {
				next = i
				at = e.at
			}
		}
		if wait := at - c.checker.now(); wait > 0 {
			time.Sleep(wait)
		}
		if next < 0 {
			return
		}
		do := c.due[next].do
		c.due = append(c.due[:next], c.due[next+1:]...)
		do()
	}
}

// await advances time until ok returns true, and returns the elapsed time. More than bound, plus the
// delay of slow drives, is a miss, and a further misses.HealTime fails the test. what completes the phrase
// "waiting for".
func (c *testCluster) await(what string, bound time.Duration, ok func() bool) time.Duration {
	c.t.Helper()
	began := c.checker.now()
	bound += c.diskDelay()
	isLate := false
	for !ok() {
		waited := c.checker.now() - began
		if waited >= bound+misses.HealTime {
			c.fail("timed out after %v waiting for %s", waited, what)
		}
		isLate = waited >= bound
		c.run(time.Millisecond)
	}
	took := c.checker.now() - began
	if isLate {
		c.missf("waited %v for %s, want at most %v", took, what, bound)
	}
	return took
}

// fail prints the trace and ends the test.
func (c *testCluster) fail(format string, args ...any) {
	c.t.Helper()
	c.t.Logf("trace of seed %d:\n%s", c.seed, c.checker.traceText())
	c.t.Errorf(format, args...)
	c.killAll() // a bubble must not end with goroutines in it
	c.t.FailNow()
}

// unsettled describes how the cluster differs from its desired state, in which each VIP has one
// holder and no other host has its address or fence entry. It returns "" if it has settled.
func (c *testCluster) unsettled() string {
	c.checker.mu.Lock()
	defer c.checker.mu.Unlock()
	for _, a := range vips {
		servers := 0
		for _, h := range c.hosts {
			if h.kernel.serves(a) {
				servers++
			}
		}
		if servers != 1 {
			return fmt.Sprintf("%d hosts serve %s, want 1", servers, a)
		}
	}
	for _, h := range c.hosts {
		if left := h.kernel.staleState(); left != "" {
			return left
		}
	}
	return ""
}

// settle waits until the cluster has stayed settled for one second, and returns the time that it
// took to get there. Slow drives extend the bound.
func (c *testCluster) settle(bound time.Duration) time.Duration {
	c.t.Helper()
	bound += c.diskDelay()
	began := c.checker.now()
	since := c.checker.now()
	for {
		reason := c.unsettled()
		now := c.checker.now()
		switch {
		case reason != "":
			since = now
			if now-began >= bound {
				c.fail("the cluster did not settle within %v: %s", bound, reason)
			}
		case now-since >= time.Second:
			return since - began
		}
		c.run(10 * time.Millisecond)
	}
}

// form starts the founders and waits for the first owners.
func (c *testCluster) form() {
	c.t.Helper()
	for _, h := range c.hosts[:c.founders] {
		h.start()
		c.run(c.jitter(0, renew)) // their ticks must not coincide
	}
	c.settle(max(formBound, 5*c.lease)) // new nodes listen for two leases, and their voters wait too
	c.slowDisks.Store(true)
}

// awaitAgreement waits until all hosts are voters and have the same state.
func (c *testCluster) awaitAgreement() {
	c.t.Helper()
	c.await("all hosts to be voters with the same state", settleBound, func() bool {
		first, err := c.hosts[0].proc.member.Raft().State().Encode()
		if err != nil {
			c.fail("State.Encode() on n1 failed: %v", err)
		}
		for _, h := range c.hosts {
			raft := h.proc.member.Raft()
			state, err := raft.State().Encode()
			voters := raft.VoterLog()
			if err != nil || !bytes.Equal(state, first) || len(voters.Last.Voters) != len(c.hosts) ||
				!voters.LastCommitted {
				return false
			}
		}
		return true
	})
}

// killAll kills every process and tears down the bubble.
func (c *testCluster) killAll() {
	c.slowDisks.Store(false)
	for _, h := range c.hosts {
		if h.proc != nil {
			h.proc.kill(false)
		}
	}
	c.tearDown()
}

// stopAll stops every process gracefully, and checks that none leaves a VIP or fence entry behind.
func (c *testCluster) stopAll() {
	c.t.Helper()
	for _, h := range c.hosts {
		h.proc.stop()
	}
	c.await("every process to exit after a stop", stopBound, func() bool {
		for _, h := range c.hosts {
			if !h.proc.exited() {
				return false
			}
		}
		return true
	})
	c.checker.mu.Lock()
	for _, h := range c.hosts {
		if len(h.kernel.fence)+len(h.kernel.addrs) > 0 {
			c.checker.violatef("after a graceful stop, %s has the addresses %v and fence entries %v, want none",
				h.name(), h.kernel.addrs, h.kernel.fence)
		}
	}
	c.checker.mu.Unlock()
	c.tearDown()
}

// tearDown waits for all processes, shuts down the simulated network and the witness, and gives the
// libraries' last goroutines time to exit.
func (c *testCluster) tearDown() {
	for _, h := range c.hosts {
		for _, p := range h.procs {
			<-p.ended
		}
	}
	for _, w := range c.witnesses {
		w.kill()
	}
	c.net.close()
	time.Sleep(time.Minute)
}

func (p *process) exited() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}
