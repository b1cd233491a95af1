package server

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/election/raftnode"
)

// Who puts an earlier copy in the place of the votes makes the witness forget some, and it could give them twice. The kernel notes when a file was
// changed, and no program that copies files can set that. But it also notes a change when somebody sets the mode or the owner that the
// file has anyway, as Kubernetes and restorecon do. Then the file is still the same one, and nothing that is newer was ever beside it.

// copiedAfter is how much later than its last write a file may have been changed without a reason.
const timestampTolerance = 10 * time.Second

// copied returns why the file may be an earlier copy. It is empty if the file is what this witness has written last, as far as that can be known.
func detectRollback(path string, file unix.Stat_t, last int64, votes *bbolt.Bucket) string {
	written := int64(decodeUint64(votes.Get(keyWritten)))
	after := func(t unix.Timespec) bool { return time.Duration(t.Nano()-written) > timestampTolerance }
	switch storedID := string(votes.Get(keyFile)); {
	case !after(file.Ctim):
		return ""
	case storedID == "" || fileFingerprint(path) != storedID:
		return "the file was put there by somebody else, and may be an earlier copy"
	case after(file.Mtim):
		return "somebody else has written to the file"
	case last > written:
		return "the file has an earlier content than it had before"
	}
	return ""
}

// stat returns what the kernel knows of a file; nothing if there is none.
func statOrZero(path string) (file unix.Stat_t) {
	_ = unix.Stat(path, &file)
	return file
}

var statx = unix.Statx // but for tests

// inodeOf returns what tells a file from every other one that the disk has had: its number, and when it was made. It is empty where the
// disk or the kernel does not know the latter, because numbers are used again.
func fileFingerprint(path string) string {
	var file unix.Statx_t
	if statx(unix.AT_FDCWD, path, 0, unix.STATX_INO|unix.STATX_BTIME, &file) != nil || file.Mask&unix.STATX_BTIME == 0 {
		return ""
	}
	return fmt.Sprint(file.Ino, file.Btime)
}

// A trace is an empty file that has in its name when votes were last written. Programs that copy files put an earlier trace beside it, and
// not in its place.
type writeMarker struct {
	mu        sync.Mutex
	dir       string
	timestamp int64
}

const markerPrefix = "written-"

// find returns what the latest trace says.
func (m *writeMarker) load(dir string) int64 {
	m.dir = dir
	all, _ := filepath.Glob(filepath.Join(dir, markerPrefix+"*")) // the pattern is a good one
	for _, path := range all {
		var ts int64
		_, _ = fmt.Sscanf(filepath.Base(path), markerPrefix+"%d", &ts) // another name is no trace
		m.timestamp = max(m.timestamp, ts)
	}
	return m.timestamp
}

// leave notes a time, at most once a second. If that fails, only one way to notice a copy is missing.
func (m *writeMarker) update(ts int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if ts-m.timestamp > int64(time.Second) && os.WriteFile(m.path(ts), nil, 0o600) == nil {
		_ = os.Remove(m.path(m.timestamp)) // an earlier one does no harm
		m.timestamp = ts
	}
}

func (m *writeMarker) path(ts int64) string {
	return filepath.Join(m.dir, fmt.Sprint(markerPrefix, ts))
}

// mayPass reports whether an error says nothing about what is in a file, because there are too many open ones, or the disk does not answer.
func isTransient(err error) bool {
	return errors.As(err, new(syscall.Errno)) && !errors.Is(err, fs.ErrNotExist) || errors.Is(err, bolterrors.ErrTimeout) || errors.Is(err, raftnode.ErrLocked)
}
