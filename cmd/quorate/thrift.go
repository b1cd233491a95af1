package main

import (
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/quorate/quorate/internal/config"
)

const (
	// gcPercent has the garbage collector run when two fifths more is in use than was left: the daemon has
	// little to do and some megabytes of state, and is to be small beside what it serves.
	gcPercent = 40
	// mostProcs is how many threads of the daemon run at the same time: one for the leases, and some beside
	// it for whatever takes longer. On a host with dozens of processors it would else look through
	// as many queues each time that it wakes.
	mostProcs = 4
	// timerSlack is by how much timers may fire late. So several of them fire together, and the monitor of the Go runtime wakes less often: this
	// saves a third of an idle node's wake-ups. The timer of the leases is exact all the same.
	timerSlack = time.Millisecond
	// dozeLease is the shortest lease with which a daemon dozes. With one thread, a renewal can have to wait 20 ms for other work.
	dozeLease = 250 * time.Millisecond
	// A daemon that has taken more than dozeMost of processor time within dozeLook does not doze.
	dozeLook, dozeMost = 500 * time.Millisecond, 50 * time.Millisecond
)

// ballast counts as in use, but is never touched and so takes no memory. Without it the garbage of an idle node would be collected
// every three seconds, which is a tenth of what that node costs.
var ballast []byte

// thrift sets up the Go runtime for a process that sleeps most of the time. It returns daemon.Options.Calm.
func thrift(cfg *config.Config) func(calm bool) {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
		ballast = make([]byte, 8<<20)
	}
	_, _, _ = syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(timerSlack), 0) // with cgo it is refused, which costs only that
	if os.Getenv("GOMAXPROCS") != "" {
		return nil
	}
	procs := min(runtime.GOMAXPROCS(0), mostProcs)
	runtime.GOMAXPROCS(procs)
	if cfg.Lease < dozeLease || cfg.Election == config.ElectVRRP { // a router of its own must hear adverts on time, however quick they are
		return nil
	}
	d := &dozer{procs: procs, taken: processorTime, set: runtime.GOMAXPROCS}
	return d.round
}

// A dozer lets only one thread run while the daemon has nothing to do but to renew leases. If more may run, the Go runtime wakes a second
// one for each datagram, which finds no work.
type dozer struct {
	procs int                  // how many run otherwise
	taken func() time.Duration // the processor time of the process
	set   func(procs int) int

	looked time.Time
	before time.Duration // what was taken until then
	busy   bool          // with something that the loop does not see, such as requests or strangers
	dozes  atomic.Bool
	mu     sync.Mutex // held while the runtime is told
}

// round is called by the agent's loop.
func (d *dozer) round(calm bool) {
	if now := time.Now(); now.Sub(d.looked) >= dozeLook {
		taken := d.taken()
		d.busy, d.looked, d.before = taken-d.before > dozeMost, now, taken
	}
	if dozes := calm && !d.busy; d.dozes.Swap(dozes) != dozes {
		go d.follow() // that waits for the garbage collector, and the loop must not
	}
}

// follow tells the runtime what is wanted by now.
func (d *dozer) follow() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.dozes.Load() {
		d.set(1)
	} else {
		d.set(d.procs)
	}
}

// processorTime returns how much the process has taken since it began.
func processorTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // this fails only for other arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
