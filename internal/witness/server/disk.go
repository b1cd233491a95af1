package server

import (
	"context"
	"fmt"
	"math"
	"slices"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/internal/diskhealth"
)

// All clusters share one disk, and so one monitor and one probe. Each tenant passes the results to its
// core, which reports them in its renewals as the core of a node does.

// runProbes tests the disk that holds dir until ctx is done.
func (s *voteStore) runProbes(ctx context.Context, dir string) {
	s.disk.RunProbes(ctx, diskhealth.Probe{
		Dir:      dir,
		Interval: diskhealth.WitnessProbeInterval,
		Before:   func() error { return s.beforeSync(1) },
		Rewrite:  func() { _ = s.write(func(*bbolt.Bucket) error { return nil }) }, // the monitor records the result
	})
}

// updateDiskState notifies the core of any change in the health or sync time of the disk. The tenants
// poll the monitor, so that a write of one cluster never waits for the cores of all others. The caller
// must hold t.coreMu.
func (t *tenant) updateDiskState() {
	disk := t.server.store.disk
	known := t.core.Shared
	if sync := disk.SyncTime(); sync != known.Detector.SyncTime(known.Self.ID) {
		t.applyEffects(t.core.Step(t.server.opt.Now(), core.SyncTimeChanged{SyncTime: sync}))
	}
	if err := disk.Health().Problem(); (err == nil) != (known.DiskErr == nil) {
		effects := t.core.Step(t.server.opt.Now(), core.DiskHealthChanged{Err: err})
		// The server logs a failed disk once for all clusters.
		t.applyEffects(slices.DeleteFunc(effects, func(e core.Effect) bool { _, isLog := e.(core.Log); return isLog }))
	}
}

// minFreeSpace is the free disk space, in bytes, below which the witness reports a problem. The
// database grows by half this amount at a time.
const minFreeSpace = 32 << 20

// diskProblem returns the reason why votes cannot be written now or may soon fail to be written, or
// "" if the disk is healthy.
func (s *voteStore) diskProblem() string {
	if err := s.disk.Health().Problem(); err != nil {
		return "it cannot persist its votes: " + err.Error()
	}
	if err := s.checkFreeSpace(0); err != nil {
		return err.Error()
	}
	return ""
}

// checkRoomForBacklog returns an error if there is no room for a backlog's entries, or for its snapshot,
// of the given size. A nearly full disk still has room for backlog.GuaranteedSize, because a failover
// may need those entries as much as it needs the vote.
func (s *voteStore) checkRoomForBacklog(size int) error {
	if size <= backlog.GuaranteedSize {
		return nil
	}
	return s.checkFreeSpace(size)
}

// checkFreeSpace returns an error if writing size bytes would leave less than minFreeSpace for the votes.
func (s *voteStore) checkFreeSpace(size int) error {
	needed := uint64(minFreeSpace + size)
	if free := s.freeSpace(); free < needed {
		return fmt.Errorf("its disk is nearly full: %d MB are free, and it needs %d MB", free>>20, needed>>20)
	}
	return nil
}

// freeSpaceAt returns the free bytes of the file system that contains path, or the largest number if that is
// unknown.
func freeSpaceAt(path string) uint64 {
	var disk unix.Statfs_t
	if err := unix.Statfs(path, &disk); err != nil || disk.Blocks == 0 { // some file systems report no size
		return math.MaxUint64
	}
	return diskhealth.AvailableBytes(&disk)
}
