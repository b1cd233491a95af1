// Package doze sets up the Go runtime for a daemon that sleeps most of the time. While the daemon only renews leases, only one of its
// threads may run: if more may, the runtime wakes a second one for each datagram, which finds no work.
//
// A renewal then has to wait for whatever else runs. So the daemon gets all its threads after a round of its loop in which something
// has happened or which came late, and when somebody calls Stir or Awake.
package doze

import (
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// Lease is the shortest lease that leaves time for a node that dozes, and Advert the shortest interval of VRRP that does.
	Lease, Advert = 250 * time.Millisecond, 50 * time.Millisecond
	// awakeFor is how long a daemon does not doze after it was stirred, or late.
	awakeFor = 10 * time.Second

	// gcPercent has the garbage collector run when two fifths more is in use than was left: the daemon has
	// little to do and some megabytes of state, and is to be small beside what it serves.
	gcPercent = 40
	// mostProcs is how many threads of the daemon run at the same time: one for the leases, and some beside
	// it for whatever takes longer. On a host with dozens of processors it would else look through
	// as many queues each time that it wakes.
	mostProcs = 4
	// timerSlack is by how much timers may fire late. So several of them fire together, and the monitor of the Go runtime wakes less often.
	// The timer of the leases is exact all the same.
	timerSlack = time.Millisecond
)

var (
	// ballast counts as in use, but is never touched. So some 3 MB more of garbage may gather. Without it the garbage of an idle node
	// would be collected every three seconds, which is a tenth of what that node costs.
	//lint:ignore U1000 it only has to be there
	ballast []byte
	// process is nil if this process never dozes.
	process atomic.Pointer[dozer]
)

// SetUp is called once, at the start of the daemon. renew is the time between two renewals of its lease. GOGC and GOMAXPROCS in the
// environment take precedence, and with GOMAXPROCS the daemon never dozes.
func SetUp(mayDoze bool, renew time.Duration) {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
		ballast = make([]byte, 8<<20)
	}
	_, _, _ = syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(timerSlack), 0) // with cgo it is refused, which costs only that
	if os.Getenv("GOMAXPROCS") == "" {
		procs := min(runtime.GOMAXPROCS(0), mostProcs)
		runtime.GOMAXPROCS(procs)
		if mayDoze {
			process.Store(&dozer{procs: procs, late: renew * 4 / 3, set: runtime.GOMAXPROCS})
		}
	}
}

// Round is called in each round of the agent's loop, and never waits. calm says that lately only leases were renewed.
func Round(calm bool) {
	if d := process.Load(); d != nil {
		d.round(calm)
	}
}

// Stir gives the process all its threads for a while, from the next round on. It never waits.
func Stir() {
	if d := process.Load(); d != nil {
		d.stir()
	}
}

// Awake calls f when the process has all its threads, and has it keep them until a while after f has returned.
func Awake(f func() error) error {
	if d := process.Load(); d != nil {
		d.needed.Add(1)
		defer d.needed.Add(-1)
		defer d.stir()
		d.follow()
	}
	return f()
}

type dozer struct {
	procs int           // how many threads may run while it is awake
	late  time.Duration // between two rounds
	set   func(procs int) int

	last    time.Time // the last round; only the loop uses it
	stirred atomic.Pointer[time.Time]
	needed  atomic.Int32 // the calls of Awake that have not returned
	calm    atomic.Bool
	dozes   atomic.Bool // as the runtime was told
	telling sync.Mutex
}

func (d *dozer) stir() { d.stirred.Store(new(time.Now())) }

func (d *dozer) round(calm bool) {
	if !d.last.IsZero() && time.Since(d.last) > d.late {
		d.stir()
	}
	d.last = time.Now()
	d.calm.Store(calm)
	if d.mayDoze() != d.dozes.Load() {
		go d.follow() // that may have to wait for the garbage collector
	}
}

func (d *dozer) mayDoze() bool {
	at := d.stirred.Load()
	return d.calm.Load() && d.needed.Load() == 0 && (at == nil || time.Since(*at) > awakeFor)
}

// follow tells the runtime what is right by now.
func (d *dozer) follow() {
	d.telling.Lock()
	defer d.telling.Unlock()
	procs, dozes := d.procs, d.mayDoze()
	if dozes {
		procs = 1
	}
	if d.dozes.Swap(dozes) != dozes {
		d.set(procs)
	}
}
