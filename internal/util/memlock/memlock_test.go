package memlock

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/resident"
)

func TestLockGrowsWithFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	var logged bytes.Buffer
	must.Do(t, os.WriteFile(path, make([]byte, 64<<10), 0o600))
	f := Lock(path, slog.New(slog.NewTextHandler(&logged, nil)))
	want := func(when string, size int64) {
		t.Helper()
		if got := resident.LockedBytes(t, os.Getpid(), path); got != size {
			t.Errorf("%s: %d bytes are locked, want %d; log: %s", when, got, size, &logged)
		}
	}
	want("after Lock", 64<<10)
	must.Do(t, os.Truncate(path, 256<<10))
	f.Extend()
	want("after the file has grown", 256<<10)
	must.Do(t, f.Close())
	f.Extend()
	want("after Close", 0)
	if logged.Len() > 0 {
		t.Errorf("locking a small file logged %q, want no warning", &logged)
	}
}

// TestLockWarnsOnce checks that a file that cannot be locked completely, because of the resource
// limit or MaxSize, causes only one warning.
func TestLockWarnsOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	var logged bytes.Buffer
	must.Do(t, os.WriteFile(path, nil, 0o600))
	f := Lock(path, slog.New(slog.NewTextHandler(&logged, nil)))
	defer f.Close()
	for pages := range 3 {
		must.Do(t, os.Truncate(path, int64(MaxSize+(pages+1)*unix.Getpagesize())))
		f.Extend()
	}
	if n := strings.Count(logged.String(), "cannot lock the database"); n != 1 {
		t.Errorf("locking an oversized file logged %d warnings, want 1:\n%s", n, &logged)
	}
	if got := resident.LockedBytes(t, os.Getpid(), path); got > MaxSize {
		t.Errorf("%d bytes of an oversized file are locked, want at most %d", got, MaxSize)
	}
}

func TestLockOfMissingFile(t *testing.T) {
	var logged bytes.Buffer
	f := Lock(filepath.Join(t.TempDir(), "missing"), slog.New(slog.NewTextHandler(&logged, nil)))
	f.Extend()
	if err := f.Close(); err != nil || !strings.Contains(logged.String(), "no such file") {
		t.Errorf("for a missing file, Close() = %v and log = %q, want nil and a \"no such file\" warning", err, &logged)
	}
}
