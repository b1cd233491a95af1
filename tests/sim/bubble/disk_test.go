package bubble

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/protocol"
)

// slowestSync is the longest sync time that the manual allows.
const slowestSync = 100 * time.Millisecond

// A drive is the disk hardware of a host or a shared witness.
type drive struct {
	c *testCluster
	// syncTime is the median time.Duration of a sync. Zero stands for a disk that needs about 1 ms.
	syncTime atomic.Int64
	// steady makes every sync take exactly syncTime.
	steady atomic.Bool
	// failure, if not nil, makes some of Raft's writes fail. It has no effect on a shared witness.
	failure atomic.Pointer[writeFailure]
}

// A writeFailure is a time in which a drive is full.
type writeFailure struct {
	// begins reports whether the write of these log entries is the first one to fail.
	begins func(entries []*raft.Log) bool
	lasts  time.Duration
	// onlyAppends lets the writes succeed that need no new space: deletions, terms and votes.
	onlyAppends bool

	began atomic.Pointer[time.Time] // nil until the first write has failed
}

// fails reports whether a write fails now. entries is nil unless the write appends to the log.
func (f *writeFailure) fails(entries []*raft.Log) bool {
	if f == nil || entries == nil && f.onlyAppends {
		return false
	}
	if f.began.Load() == nil && f.begins(entries) {
		f.began.CompareAndSwap(nil, new(time.Now()))
	}
	return f.began.Load() != nil && !f.isOver()
}

func (f *writeFailure) isOver() bool {
	began := f.began.Load()
	return began != nil && time.Since(*began) > f.lasts
}

// sync waits for n syncs. Unless the drive is steady, each takes between half and one and a half
// times the median. Nothing is delayed until the cluster has formed, because until then nodes hold
// mutexes while writing, which would keep virtual time from advancing.
func (d *drive) sync(n int) {
	if !d.c.slowDisks.Load() {
		return
	}
	median := time.Duration(d.syncTime.Load())
	if median == 0 {
		time.Sleep(time.Duration(n) * d.c.net.jitter(250*time.Microsecond, 2*time.Millisecond))
		return
	}
	if d.steady.Load() {
		time.Sleep(time.Duration(n) * median)
		return
	}
	var total time.Duration
	for range n {
		total += d.c.net.jitter(median/2, median*3/2+1)
	}
	time.Sleep(total)
}

// drives returns the drives of all hosts and of a shared witness.
func (c *testCluster) drives() (all []*drive) {
	for _, h := range c.hosts {
		all = append(all, &h.drive)
	}
	if c.witness != nil {
		all = append(all, &c.witness.drive)
	}
	return all
}

// setSyncTime gives all drives the same sync time.
func (c *testCluster) setSyncTime(median time.Duration) {
	for _, d := range c.drives() {
		d.syncTime.Store(int64(median))
	}
}

// setSteadySyncTime is like setSyncTime, but without jitter. A test needs steady drives if it depends
// on the sync time that the nodes measure, which is the median of only five samples.
func (c *testCluster) setSteadySyncTime(sync time.Duration) {
	c.setSyncTime(sync)
	for _, d := range c.drives() {
		d.steady.Store(true)
	}
}

// randomizeDisks gives the cluster random hardware: the same sync time everywhere, or one for each
// drive, or a mix of the fastest and the slowest drives.
func (c *testCluster) randomizeDisks() {
	common := c.jitter(0, slowestSync)
	kind := c.rng.IntN(3)
	for i, d := range c.drives() {
		choices := [...]time.Duration{common, c.jitter(0, slowestSync), time.Duration(c.rng.IntN(2)) * slowestSync}
		d.syncTime.Store(int64(choices[kind]))
		c.checker.tracef("drive %d syncs in %v", i+1, choices[kind])
	}
}

// diskDelay returns the most that the drives may add to a failover.
func (c *testCluster) diskDelay() time.Duration {
	var slowest time.Duration
	for _, d := range c.drives() {
		slowest = max(slowest, time.Duration(d.syncTime.Load()))
	}
	return protocol.DiskDelay(slowest)
}

// A disk delays Raft's writes in virtual time. Writes of a dead process fail, and those of a frozen
// process block.
type disk struct {
	proc *process
	dir  string
	mu   sync.Mutex // held while the real file is written
}

func (d *disk) before(l raft.LogStore, s raft.StableStore) (raft.LogStore, raft.StableStore) {
	return diskLog{l, d}, diskStable{s, d}
}

// write performs one transaction. entries is nil unless it appends to the log.
func (d *disk) write(entries []*raft.Log, do func() error) error {
	d.proc.host.drive.sync(protocol.SyncsPerWrite)
	d.proc.gate.pass()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.proc.isDead() {
		return fmt.Errorf("write: %w", net.ErrClosed)
	}
	if h := d.proc.host; h.drive.failure.Load().fails(entries) {
		h.c.checker.tracef("a write fails on %s", h.name())
		return syscall.ENOSPC
	}
	return do()
}

// isLogLocked reports whether the Raft log in dir is still open. A node that gives up waiting for Raft
// to stop leaves it to the exit of the real process to close the file.
func isLogLocked(dir string) bool {
	f, err := os.Open(filepath.Join(dir, "raft.db"))
	if err != nil {
		return false
	}
	defer f.Close()
	return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil
}

// copy copies the files of a killed process to the directory to, and returns that directory.
func (d *disk) copy(to string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := os.CopyFS(to, os.DirFS(d.dir)); err != nil {
		d.proc.host.c.fail("copying the disk of %s failed: %v", d.proc.host.name(), err)
	}
	return to
}

type diskLog struct {
	raft.LogStore
	d *disk
}

func (l diskLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

func (l diskLog) StoreLogs(e []*raft.Log) error {
	return l.d.write(e, func() error { return l.LogStore.StoreLogs(e) })
}

func (l diskLog) DeleteRange(first, last uint64) error {
	return l.d.write(nil, func() error { return l.LogStore.DeleteRange(first, last) })
}

type diskStable struct {
	raft.StableStore
	d *disk
}

func (s diskStable) Set(k, v []byte) error {
	return s.d.write(nil, func() error { return s.StableStore.Set(k, v) })
}

// SetUint64 also checks that the term never decreases. A node that votes in one term and follows a
// leader of an older term can make logs diverge.
func (s diskStable) SetUint64(k []byte, v uint64) error {
	return s.d.write(nil, func() error {
		if was, err := s.StableStore.GetUint64(k); err == nil && was > v {
			h := s.d.proc.host
			h.kernel.checker.mu.Lock()
			h.kernel.checker.violatef("%s stores Raft's %s = %d, want at least the previous value %d",
				h.name(), k, v, was)
			h.kernel.checker.mu.Unlock()
		}
		return s.StableStore.SetUint64(k, v)
	})
}
