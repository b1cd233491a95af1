package diskhealth

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A full disk is reported even while nothing is written to the log, and so is its recovery.
func TestDiskProbe(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var reports []Health
		m := NewMonitor(time.Second)
		m.OnChange = func(h Health) { reports = append(reports, h) }
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go m.RunProbes(ctx, Probe{Dir: dir + "/missing", Interval: NodeProbeInterval})
		time.Sleep(3 * NodeProbeInterval)
		synctest.Wait()
		// The error is only the cause. The node's status puts its own summary in front of it.
		want := "open " + dir + "/missing/" + fileProbe + ": no such file or directory"
		if len(reports) != 1 || reports[0].Err == nil || reports[0].Err.Error() != want {
			t.Fatalf("disk health reports after failed probes = %+v, want one with the error %q", reports, want)
		}
		stop()
		synctest.Wait()
		go m.RunProbes(t.Context(), Probe{Dir: dir, Interval: NodeProbeInterval})
		time.Sleep(NodeProbeInterval + 1)
		synctest.Wait()
		if len(reports) != 2 || reports[1].Problem() != nil {
			t.Errorf("disk health reports after a successful probe = %+v, want a second one that is healthy", reports)
		}
	})
}

// TestRareProbes checks a voter that probes once a minute. The voter must learn its sync time soon after
// its start, and must not wait for the next periodic probe to recover from a failed write.
func TestRareProbes(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		const syncTime = 200 * time.Millisecond
		m := NewMonitor(time.Second)
		var probes atomic.Int32
		var writesFail atomic.Bool
		write := func() error {
			if writesFail.Load() {
				return unix.EIO
			}
			return nil
		}
		ctx, stop := context.WithCancel(t.Context())
		defer time.Sleep(syncTime) // until a running probe has ended
		defer stop()
		go m.RunProbes(ctx, Probe{
			Dir:      dir,
			Interval: WitnessProbeInterval,
			Before:   func() error { probes.Add(1); time.Sleep(syncTime); return nil },
			Rewrite:  func() { _ = m.TrackWrite(write) },
		})
		time.Sleep(4 * NodeProbeInterval)
		if got := m.SyncTime(); got != syncTime {
			t.Errorf("SyncTime() %v after the start = %v, want %v", 4*NodeProbeInterval, got, syncTime)
		}
		probes.Store(0)
		time.Sleep(time.Hour)
		if got := probes.Swap(0); got < 59 || got > 60 {
			t.Errorf("an idle hour had %d probes, want one each minute", got)
		}

		writesFail.Store(true)
		_ = m.TrackWrite(write)
		time.Sleep(time.Minute)
		if err, got := m.Health().Err, probes.Load(); !errors.Is(err, unix.EIO) || got > 120 {
			t.Errorf("after a minute in which only the probes passed: error = %v after %d probes, want EIO and at most 120",
				err, got)
		}
		writesFail.Store(false)
		time.Sleep(time.Second)
		if err := m.Health().Problem(); err != nil {
			t.Errorf("Problem() a second after the disk was repaired = %v, want nil", err)
		}
	})
}

// probeOnExt4 returns a probe that has allocated and overwritten on a file system of its own.
func probeOnExt4(t *testing.T) (*diskProbe, *lab.Disk) {
	t.Helper()
	l := lab.NewForTest(t)
	p := &diskProbe{dir: filepath.Join(l.Dir(), l.ID()+"-probe")}
	must.Do(t, os.Mkdir(p.dir, 0o700))
	disk, err := l.NewDisk(p.dir)
	if errors.Is(err, lab.ErrNoDisks) {
		t.Skip(err)
	}
	must.Do(t, err)
	must.Do(t, p.run())
	if left, _ := filepath.Glob(filepath.Join(p.dir, fileProbe)); len(left) > 0 {
		t.Errorf("the allocating probe left %v, want no file", left)
	}
	must.Do(t, p.run())
	return p, disk
}

// bytesWritten returns the number of bytes written to the block device that holds dir.
func bytesWritten(t *testing.T, dir string) int {
	t.Helper()
	var stat unix.Stat_t
	must.Do(t, unix.Stat(dir, &stat))
	path := fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(stat.Dev), unix.Minor(stat.Dev))
	fields := strings.Fields(string(must.Get(os.ReadFile(path))(t)))
	const sectorsWritten, sectorSize = 6, 512
	return sectorSize * must.Get(strconv.Atoi(fields[sectorsWritten]))(t)
}

// A probe writes exactly one block. The median excludes the file system's background writes.
func TestDiskProbeWritesOneBlock(t *testing.T) {
	p, _ := probeOnExt4(t)
	var written []int
	for range 11 {
		before := bytesWritten(t, p.dir)
		must.Do(t, p.run())
		written = append(written, bytesWritten(t, p.dir)-before)
	}
	slices.Sort(written)
	var stat unix.Statfs_t
	must.Do(t, unix.Statfs(p.dir, &stat))
	if written[0] == 0 || written[len(written)/2] != int(stat.Bsize) {
		t.Errorf("bytes written by each probe = %v, want no zero and a median of %d", written, stat.Bsize)
	}
}

func TestNextDiskProbeFindsFault(t *testing.T) {
	p, disk := probeOnExt4(t)
	must.Do(t, disk.Fill())
	if err := p.run(); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("probe of a full disk = %v, want ENOSPC", err)
	}
	must.Do(t, disk.Unfill())
	must.Do(t, p.run())
	must.Do(t, disk.FailReadOnly())
	if err := p.run(); !errors.Is(err, unix.EROFS) {
		t.Errorf("probe of a read-only disk = %v, want EROFS", err)
	}
}

func TestAvailableBytes(t *testing.T) {
	stat := unix.Statfs_t{Bavail: 10, Frsize: 4096, Bsize: 1 << 20}
	if got, want := AvailableBytes(&stat), uint64(10*4096); got != want {
		t.Errorf("AvailableBytes(10 blocks of 4 KB, I/O size 1 MB) = %d, want %d", got, want)
	}
}
