package raftnode

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/raftnode/internal/raftlog"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

func openDir(t *testing.T, path string) *DataDir {
	t.Helper()
	d := must.Get(OpenDataDir(path))(t)
	t.Cleanup(d.Close)
	return d
}

func TestDataDirPersistsAcrossReopen(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a", "b")
	d := openDir(t, path)
	if mode := must.Get(os.Stat(path))(t).Mode(); mode.Perm() != 0o700 {
		t.Fatalf("mode of the new data directory = %v, want 0700", mode)
	}
	id := d.Instance()
	promise := election.BootstrapPromise{
		Cluster: instance(9),
		Name:    "prod",
		Former:  instance(1),
		Nodes:   []fsm.Node{{ID: instance(1), Name: "n1", Role: fsm.Witness}},
	}
	if d.MaxLeaseBound() != 0 || !d.BootstrapPromise().IsZero() || id.IsZero() {
		t.Fatalf("new data directory has lease bound %v, promise %v and instance %v; want only the instance ID set",
			d.MaxLeaseBound(), d.BootstrapPromise(), id)
	}
	must.Do(t, errors.Join(d.SetMaxLeaseBound(1500*time.Millisecond), d.setPromise(promise)))
	d.Close()

	d = openDir(t, path)
	if d.Instance() != id {
		t.Errorf("Instance() after reopening = %s, want %s", d.Instance(), id)
	}
	if got := d.MaxLeaseBound(); got != 1500*time.Millisecond {
		t.Errorf("MaxLeaseBound() after reopening = %v, want 1.5s", got)
	}
	if got := d.BootstrapPromise(); got.Former != promise.Former || got.Cluster != promise.Cluster ||
		got.Nodes[0] != promise.Nodes[0] {
		t.Errorf("BootstrapPromise() after reopening = %+v, want %+v", got, promise)
	}
	if left, _ := filepath.Glob(filepath.Join(path, ".*")); len(left) != 0 {
		t.Errorf("the data directory contains the temporary files %v, want none", left)
	}
}

func TestDataDirLock(t *testing.T) {
	path := t.TempDir()
	d := openDir(t, path)
	for name, open := range map[string]func() error{
		"OpenDataDir": func() error { _, err := OpenDataDir(path); return err },
		"TryLock":     func() error { _, err := TryLock(path); return err },
	} {
		err := open()
		want := fmt.Sprintf("another quorate process (pid %d) is using %s", os.Getpid(), path)
		if !errors.Is(err, ErrLocked) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s(directory in use) = %v, want ErrLocked with %q", name, err, want)
		}
	}
	d.Close()
	unlock, err := TryLock(path)
	if err != nil {
		t.Fatalf("TryLock() after Close = %v, want nil", err)
	}
	unlock()
	if _, err := TryLock(filepath.Join(path, "never")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("TryLock(missing directory) = %v, want fs.ErrNotExist", err)
	}
}

func TestDataDirRefuses(t *testing.T) {
	tests := []struct{ file, content, want string }{
		{fileInstance, "xyz", "32 hexadecimal digits"},
		{fileMaxBound, "soon", "write the longest lease"},
		{fileMaxBound, "-1s", "write the longest lease"},
		{filePromise, "{", "pledge"},
	}
	for _, tt := range tests {
		path := t.TempDir()
		must.Do(t, os.WriteFile(filepath.Join(path, tt.file), []byte(tt.content), 0o600))
		if _, err := OpenDataDir(path); err == nil || !strings.Contains(err.Error(), tt.want) ||
			!strings.Contains(err.Error(), tt.file) {
			t.Errorf("OpenDataDir() with %q in the file %s = %v, want an error that names the file and contains %q",
				tt.content, tt.file, err, tt.want)
		}
		if _, err := TryLock(path); err != nil {
			t.Errorf("TryLock() after a failed OpenDataDir = %v, want the lock released", err)
		}
	}
	file := filepath.Join(t.TempDir(), "file")
	must.Do(t, os.WriteFile(file, nil, 0o600))
	if _, err := OpenDataDir(filepath.Join(file, "data")); err == nil || !strings.Contains(err.Error(), "is a file") {
		t.Errorf("OpenDataDir(path below a file) = %v, want an \"is a file\" error", err)
	}
}

// onTmpfs runs f in a private mount namespace, on a file system of the given size.
func onTmpfs(t *testing.T, size string, f func(path string)) {
	if os.Getuid() != 0 {
		t.Skip("needs root: mounts a small file system to fill it")
	}
	path := t.TempDir()
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // and never unlocked: the thread keeps the namespace
		if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
			t.Errorf("unshare: %v", err)
			return
		}
		if err := unix.Mount("none", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
			t.Errorf("make mounts private: %v", err)
			return
		}
		if err := unix.Mount("tmpfs", path, "tmpfs", 0, "size="+size); err != nil {
			t.Errorf("mount tmpfs: %v", err)
			return
		}
		f(path)
	}()
	<-done
}

func TestDataDirDiskFullAndReadOnly(t *testing.T) {
	onTmpfs(t, "64k", func(path string) {
		d, err := OpenDataDir(path)
		if err != nil {
			t.Error(err)
			return
		}
		if err := d.SetMaxLeaseBound(time.Second); err != nil {
			t.Error(err)
		}
		_ = os.WriteFile(filepath.Join(path, "ballast"), make([]byte, 1<<20), 0o600) // fails when full, as it should
		if err := d.SetMaxLeaseBound(2 * time.Second); err == nil ||
			!strings.Contains(err.Error(), "the disk is full") {
			t.Errorf("SetMaxLeaseBound() on a full disk = %v, want a \"the disk is full\" error", err)
		}
		if got := d.MaxLeaseBound(); got != time.Second {
			t.Errorf("MaxLeaseBound() after a failed write = %v, want the previous 1s", got)
		}
		_, err = Open(Config{Self: fsm.Node{ID: d.Instance()}, Dir: d, Sink: &recorder{}, Log: discardLogger()})
		if err == nil || !strings.Contains(err.Error(), "the disk is full") {
			t.Errorf("Open() on a full disk = %v, want a \"the disk is full\" error", err)
		}
		d.Close()
		if err := unix.Mount("", path, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
			t.Errorf("remount: %v", err)
			return
		}
		if _, err := OpenDataDir(path); err == nil || !strings.Contains(err.Error(), "read-only") ||
			!strings.Contains(err.Error(), path) {
			t.Errorf("OpenDataDir() on a read-only file system = %v, want a \"read-only\" error that names the path", err)
		}
	})
}

// If the record of the witness's position is corrupt, the node can no longer detect a rollback of
// the witness. The error tells the operator what to do, and does not quote the keys in the file.
func TestCorruptWitnessPositionFile(t *testing.T) {
	d := must.Get(OpenDataDir(t.TempDir()))(t)
	defer d.Close()
	const key = "c2VjcmV0"
	for _, text := range []string{`{`, `{"instance":"KEY"}`, `{"replaced":["KEY"]}`, `{"term":"KEY"}`, `{"KEY"}`} {
		content := strings.ReplaceAll(text, "KEY", key) + "\n"
		must.Do(t, os.WriteFile(filepath.Join(d.Path(), fileWitnessPosition), []byte(content), 0o600))
		_, err := d.WitnessPosition()
		if err == nil || !strings.Contains(err.Error(), raftlog.DamagedAdvice) || strings.Contains(err.Error(), key) {
			t.Errorf("WitnessPosition() with the file %s = %v, want an error with %q and without the key",
				text, err, raftlog.DamagedAdvice)
		}
	}
}
