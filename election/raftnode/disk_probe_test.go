package raftnode

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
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
		var reports []DiskHealth
		m := newDiskMonitor(time.Second, func(h DiskHealth) { reports = append(reports, h) })
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go m.runProbes(ctx, dir+"/missing", nil)
		time.Sleep(3 * probeInterval)
		synctest.Wait()
		// The error is only the cause. The node's status puts its own summary in front of it.
		want := "open " + dir + "/missing/" + fileProbe + ": no such file or directory"
		if len(reports) != 1 || reports[0].Err == nil || reports[0].Err.Error() != want {
			t.Fatalf("disk health reports after failed probes = %+v, want one with the error %q", reports, want)
		}
		stop()
		synctest.Wait()
		go m.runProbes(t.Context(), dir, nil)
		time.Sleep(probeInterval + 1)
		synctest.Wait()
		if len(reports) != 2 || !reports[1].Healthy() {
			t.Errorf("disk health reports after a successful probe = %+v, want a second one that is healthy", reports)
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
