package raftnode

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/syncx"
)

// An idle cluster may not write to its log for weeks, so each node periodically probes whether its
// disk is writable. The other nodes depend on its vote if one of them fails.
const (
	probeInterval      = 5 * time.Second
	probeRetryInterval = 500 * time.Millisecond // the delay after a failed probe
	// The file used to test whether the disk is writable.
	fileProbe = "room"
	// Bytes; exceeds any single growth of the Raft log file.
	probeSize = 256 << 10
	// With less free space or fewer free inodes than this, every probe allocates.
	ampleBytes, ampleInodes = 16 << 20, 64
	// An occasional allocation finds the faults that statfs(2) does not show.
	maxOverwrites = int(10 * time.Minute / probeInterval)
)

// probeData is the data that a disk write test uses. It is never modified, so it occupies no
// physical memory.
var probeData [probeSize]byte

// runProbes probes the disk periodically until ctx is done. A hung disk can block it forever, so
// callers must not wait for it to return. before is Config.BeforeProbe.
func (m *diskMonitor) runProbes(ctx context.Context, dir string, before func()) {
	probe := diskProbe{dir: dir}
	run := m.measureSyncs(1, func() error {
		if before != nil {
			before()
		}
		return probe.run()
	})
	record := func(err error, _ time.Duration) { m.probeErr = err }
	for pause := probeInterval; syncx.Sleep(ctx, pause); {
		pause = syncx.AlignedDelay(probeInterval)
		if err := m.track(run, record); err != nil {
			pause = probeRetryInterval
		}
	}
}

// A diskProbe tests whether a directory accepts writes. Every probe writes to the device, because a
// device can block or reject writes while it completes reads and flushes. Allocating space writes
// four times as much as overwriting a block, so the probe allocates only if that might fail.
type diskProbe struct {
	dir            string
	overwritesLeft int // the number of probes that may skip the allocation
}

func (p *diskProbe) run() (err error) {
	path := filepath.Join(p.dir, fileProbe)
	if p.overwritesLeft > 0 && hasAmpleSpace(p.dir) {
		p.overwritesLeft--
		err = probeOverwrite(path)
	} else {
		p.overwritesLeft = maxOverwrites
		err = probeAllocate(path)
	}
	if err != nil {
		p.overwritesLeft = 0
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
	return isExact && stat.Bavail*uint64(stat.Bsize) >= ampleBytes && stat.Ffree >= ampleInodes
}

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
