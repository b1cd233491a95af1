package bubble

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/election"
)

// canStillSend appears in every violation that reports two hosts for one VIP.
const canStillSend = "can still send from it"

// A checker observes all kernels in true time. Its lock protects the state of every kernel.
type checker struct {
	mu         sync.Mutex
	began      time.Time
	kernels    []*kernel
	trace      []string
	violations []string
	dropped    int // number of frames that a fence dropped
	sent       int // number of frames that left a host
	opened     int // number of times that a fence was opened
}

func newChecker() *checker { return &checker{began: time.Now()} }

// now returns true time, which is the bubble's time since the start of the run.
func (c *checker) now() time.Duration { return time.Since(c.began) }

func (c *checker) tracef(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tracefLocked(format, args...)
}

func (c *checker) tracefLocked(format string, args ...any) {
	c.trace = append(c.trace, fmt.Sprintf("%12v  ", c.now().Round(time.Microsecond))+fmt.Sprintf(format, args...))
}

// violatef records a safety violation. The caller must hold the lock.
func (c *checker) violatef(format string, args ...any) {
	what := fmt.Sprintf(format, args...)
	c.violations = append(c.violations, fmt.Sprintf("%v: %s", c.now(), what))
	c.tracefLocked("VIOLATION %s", what)
}

// recordedViolations returns the safety violations so far.
func (c *checker) recordedViolations() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.violations)
}

func (c *checker) traceText() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return strings.Join(c.trace, "\n")
}

// holder returns the kernel that legitimately serves VIP a, or nil.
func (c *checker) holder(a netip.Addr) *kernel {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, k := range c.kernels {
		if k.serves(a) {
			return k
		}
	}
	return nil
}

// A kernel is the state of a host that outlives its process. Its methods require the checker's
// lock.
type kernel struct {
	checker *checker
	name    string
	boot    election.BootID
	boots   byte

	// The clock is true time multiplied by rate, plus offset.
	offset time.Duration
	rate   float64

	fence       map[netip.Addr]election.Instant
	lastFrameAt map[netip.Addr]election.Instant // until when frames passed under an earlier deadline can leave
	addrs       map[netip.Addr]time.Duration    // true time at which each address expires
	// ignoresDeadlines breaks the fence on purpose, to test the checker.
	ignoresDeadlines bool
}

func newKernel(c *checker, i int, offset time.Duration, rate float64) *kernel {
	k := &kernel{
		checker:     c,
		name:        fmt.Sprintf("n%d", i+1),
		boot:        election.BootID{byte(i + 1), 1},
		boots:       1,
		offset:      offset,
		rate:        rate,
		fence:       map[netip.Addr]election.Instant{},
		lastFrameAt: map[netip.Addr]election.Instant{},
		addrs:       map[netip.Addr]time.Duration{},
	}
	c.kernels = append(c.kernels, k)
	return k
}

// clock reads the host's CLOCK_BOOTTIME.
func (k *kernel) clock() election.Instant {
	return election.Instant(k.offset + time.Duration(float64(k.checker.now())*k.rate))
}

// has reports whether the address is on the host.
func (k *kernel) has(a netip.Addr) bool {
	until, ok := k.addrs[a]
	return ok && k.checker.now() < until
}

// open reports whether the fence lets frames of the address pass.
func (k *kernel) open(a netip.Addr) bool {
	until := k.fence[a]
	return until != 0 && (k.ignoresDeadlines || k.clock().Before(until))
}

// canAnswer reports whether frames from VIP a can leave the host. Frames that passed the fence can
// stay queued for the grace period after the deadline passes or the fence closes. The address need
// not be configured, because it could be added at any moment. A removed VIP therefore counts while
// its fence is open, and for the grace period afterwards.
func (k *kernel) canAnswer(a netip.Addr) bool {
	if k.clock().Before(k.lastFrameAt[a]) {
		return true
	}
	until := k.fence[a]
	return until != 0 && (k.ignoresDeadlines || k.clock().Before(until.Add(election.GraceWithBPFFence)))
}

// recordLastFrame records until when frames that passed under the current deadline can leave. Call
// it before changing or deleting the deadline.
func (k *kernel) recordLastFrame(a netip.Addr) {
	if until := k.fence[a]; until != 0 {
		k.lastFrameAt[a] = max(k.lastFrameAt[a], min(k.clock(), until).Add(election.GraceWithBPFFence))
	}
}

func (k *kernel) serves(a netip.Addr) bool { return k.has(a) && k.open(a) }

// setFence writes the deadline of VIP a. Zero closes the fence.
func (k *kernel) setFence(a netip.Addr, until election.Instant, lease time.Duration) {
	was := k.open(a)
	k.recordLastFrame(a)
	k.fence[a] = until
	switch is := k.open(a); {
	case is && !was:
		k.checker.opened++
		k.checker.tracefLocked("%s opens the fence for %s", k.name, a)
	case was && !is:
		k.checker.tracefLocked("%s closes the fence for %s", k.name, a)
	}
	if until.Sub(k.clock()) > lease {
		k.checker.violatef("%s opens its fence for %s, want at most its lease of %s",
			k.name, until.Sub(k.clock()), lease)
	}
	if !k.canAnswer(a) {
		return
	}
	for _, o := range k.checker.kernels {
		if o != k && o.canAnswer(a) {
			k.checker.violatef("split brain: %s opens %s while %s %s (its deadline: %v, last frame: %v, clock: %v)",
				k.name, a, o.name, canStillSend, o.fence[a], o.lastFrameAt[a], o.clock())
		}
	}
}

func (k *kernel) deleteFence(a netip.Addr) {
	if k.has(a) {
		k.checker.violatef("%s deletes the fence entry of %s while that VIP is still configured", k.name, a)
	}
	k.recordLastFrame(a)
	delete(k.fence, a)
}

func (k *kernel) add(a netip.Addr, valid time.Duration) {
	if _, fenced := k.fence[a]; !fenced {
		k.checker.violatef("%s adds the VIP %s without a fence entry, want the entry written first", k.name, a)
	}
	k.addrs[a] = k.checker.now() + valid
}

// sendClaim sends an announcement or advert for VIP a through the fence.
func (k *kernel) sendClaim(what string, a netip.Addr) {
	if _, fenced := k.fence[a]; !fenced {
		k.checker.violatef("%s sends %s for %s although it has no fence entry for that VIP", k.name, what, a)
		return
	}
	if !k.open(a) {
		k.checker.dropped++ // the process was delayed after it read the clock
		return
	}
	k.checker.sent++
	for _, o := range k.checker.kernels {
		if o != k && o.canAnswer(a) {
			k.checker.violatef("split brain: %s sends %s for %s while %s %s", k.name, what, a, o.name, canStillSend)
		}
	}
}

// clear removes the previous run's addresses and fence entries, as the daemon does at startup.
func (k *kernel) clear() {
	for a := range k.fence {
		k.recordLastFrame(a)
	}
	clear(k.addrs)
	clear(k.fence)
}

// reboot clears the kernel state, changes the boot ID and resets the clock.
func (k *kernel) reboot() {
	clear(k.addrs)
	clear(k.fence)
	clear(k.lastFrameAt)
	k.boots++
	k.boot[1] = k.boots
	k.offset = 10*time.Second - time.Duration(float64(k.checker.now())*k.rate)
}

// staleState describes a fence entry or address of a VIP that the host does not serve, or returns
// "".
func (k *kernel) staleState() string {
	for a := range k.fence {
		if !k.serves(a) {
			return fmt.Sprintf("%s has a fence entry for %s but does not serve it", k.name, a)
		}
	}
	for a := range k.addrs {
		if k.has(a) && !k.serves(a) {
			return fmt.Sprintf("%s has the address %s but does not serve it", k.name, a)
		}
	}
	return ""
}
