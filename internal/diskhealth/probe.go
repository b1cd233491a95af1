package diskhealth

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/syncx"
)

// An idle cluster may not write to its log for weeks, so each voter periodically probes whether its
// disk is writable. The other voters depend on its vote if one of them fails.
const (
	NodeProbeInterval = 5 * time.Second
	// WitnessProbeInterval is longer, because a shared witness often runs from an SD card.
	WitnessProbeInterval = time.Minute
	// probeRetryInterval is the delay after a failed probe, and the least time between any two.
	probeRetryInterval = 500 * time.Millisecond
	// The file used to test whether the disk is writable.
	fileProbe = "room"
	// Bytes; exceeds any single growth of the Raft log file.
	probeSize = 256 << 10
	// With less free space or fewer free inodes than this, every probe allocates.
	ampleBytes, ampleInodes = 16 << 20, 64
	// An occasional allocation finds the faults that statfs(2) does not show.
	allocateInterval = 10 * time.Minute
)

// probeData is the data that a disk write test uses. It is never modified, so it occupies no
// physical memory.
var probeData [probeSize]byte

// A Probe describes the periodic test of a disk.
type Probe struct {
	Dir      string
	Interval time.Duration
	// Before, if not nil, is called as the first part of each probe, and fails the probe if it returns
	// an error. A simulated disk waits there for one sync.
	Before func() error
	// Rewrite, if not nil, is called after a successful probe if the last write has failed. Only a
	// successful write clears that failure, and an idle voter may have no other reason to write.
	Rewrite func()
}

// RunProbes probes the disk until ctx is done: periodically, and at once after a failed write. A hung
// disk can block it forever.
func (m *Monitor) RunProbes(ctx context.Context, p Probe) {
	file := diskProbe{dir: p.Dir}
	probe := func() error {
		began := time.Now()
		if p.Before != nil {
			if err := p.Before(); err != nil {
				return err
			}
		}
		if err := file.run(); err != nil {
			return err
		}
		m.RecordSyncs(1, time.Since(began))
		return nil
	}
	for pause := NodeProbeInterval; m.awaitProbe(ctx, pause); {
		err := m.track(probe, func(err error) { m.probeErr = err })
		if err == nil && p.Rewrite != nil && m.Health().Err != nil {
			p.Rewrite()
		}
		syncx.Sleep(ctx, probeRetryInterval)
		pause = 0
		if err == nil {
			pause = syncx.AlignedDelay(m.probeInterval(p))
		}
	}
}

// awaitProbe waits for pause or for a failed write. It returns false if ctx is done.
func (m *Monitor) awaitProbe(ctx context.Context, pause time.Duration) bool {
	select {
	case <-time.After(pause):
	case <-m.writeFailed:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// probeInterval returns the interval of the successful probes. A voter that probes rarely would
// otherwise not know its sync time for minutes after a start.
func (m *Monitor) probeInterval(p Probe) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.syncs.hasMedian() {
		return NodeProbeInterval
	}
	return p.Interval
}

// A diskProbe tests whether a directory accepts writes. Every probe writes to the device, because a
// device can block or reject writes while it completes reads and flushes. Allocating space writes
// four times as much as overwriting a block, so the probe allocates only if that might fail.
type diskProbe struct {
	dir        string
	allocateAt time.Time // from when the probe must allocate again
}

func (p *diskProbe) run() (err error) {
	path := filepath.Join(p.dir, fileProbe)
	if time.Now().Before(p.allocateAt) && hasAmpleSpace(p.dir) {
		err = probeOverwrite(path)
	} else {
		p.allocateAt = time.Now().Add(allocateInterval)
		err = probeAllocate(path)
	}
	if err != nil {
		p.allocateAt = time.Time{}
	}
	return err
}

// hasAmpleSpace reports whether statfs(2) shows that allocating in dir would succeed. On ext4 and
// XFS its figures include project quotas, but not the quotas of users other than root. Other file
// systems, such as btrfs and NFS, can be full while they report free space.
func hasAmpleSpace(dir string) bool {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return false
	}
	isExact := os.Geteuid() == 0 && (stat.Type == unix.EXT4_SUPER_MAGIC || stat.Type == unix.XFS_SUPER_MAGIC)
	return isExact && AvailableBytes(&stat) >= ampleBytes && stat.Ffree >= ampleInodes
}

// AvailableBytes returns the space that an unprivileged user can allocate. Block counts are in
// units of Frsize. Bsize is the preferred I/O size, which can be far larger, as on virtiofs.
func AvailableBytes(stat *unix.Statfs_t) uint64 { return stat.Bavail * uint64(stat.Frsize) }

// probeAllocate creates a file of probeSize bytes. The file is truncated before the sync, so only
// one block of data is physically written. If the file were kept, the next probe of a full btrfs
// would succeed.
func probeAllocate(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(probeData[:])
	err = cmp.Or(err, f.Truncate(1), f.Sync())
	return cmp.Or(err, f.Close(), os.Remove(path))
}

// probeOverwrite writes one byte to a file that it keeps, and syncs it as bbolt does. Unlike fsync(2),
// fdatasync(2) does not force a journal commit for the file's new timestamp.
func probeOverwrite(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(probeData[:1])
	err = cmp.Or(err, fdatasync(f))
	return cmp.Or(err, f.Close())
}

func fdatasync(f *os.File) error {
	if err := unix.Fdatasync(int(f.Fd())); err != nil {
		return &os.PathError{Op: "sync", Path: f.Name(), Err: err}
	}
	return nil
}
