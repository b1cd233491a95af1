package api

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

func TestListenMode(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	l := must.Get(ListenUnix(path))(t)
	defer l.Close()
	mode := func() fs.FileMode {
		info := must.Get(os.Stat(path))(t)
		return info.Mode().Perm()
	}
	if got := mode(); got != 0o600 {
		t.Errorf("socket mode before the group is set = %04o, want 0600", got)
	}
	if warning, err := grantGroupAccess(path, "no-such-group-here"); warning != nil || err != nil || mode() != 0o660 {
		t.Errorf("grantGroupAccess(missing group) = %v, %v with socket mode %04o; want nil, nil and 0660",
			warning, err, mode())
	}
}

func TestListenGroup(t *testing.T) {
	g, err := user.LookupGroup("daemon")
	if err != nil || os.Geteuid() != 0 {
		t.Skipf("needs root to change the group of a socket, and a group daemon (%v)", err)
	}
	path := filepath.Join(t.TempDir(), "s")
	l, err := ListenUnix(path)
	must.Do(t, err)
	defer l.Close()
	warning, err := grantGroupAccess(path, "daemon")
	if warning != nil || err != nil {
		t.Fatalf("grantGroupAccess(daemon) = %v, %v; want no warning and no error", warning, err)
	}
	info, err := os.Stat(path)
	must.Do(t, err)
	if gid := info.Sys().(*syscall.Stat_t).Gid; strconv.Itoa(int(gid)) != g.Gid || info.Mode().Perm() != 0o660 {
		t.Errorf("after grantGroupAccess(daemon), the socket has gid %d and mode %04o, want %s and 0660",
			gid, info.Mode().Perm(), g.Gid)
	}
	// Without permission to change the group, the socket stays private and the daemon continues.
	asNobody(t, func() {
		warning, err = grantGroupAccess(path, "daemon")
	})
	if warning == nil || err != nil || !strings.Contains(warning.Error(), "CAP_CHOWN") {
		t.Errorf("grantGroupAccess() as the user nobody = %v, %v; want a warning about CAP_CHOWN and no error",
			warning, err)
	}
}

// asNobody runs f on a thread that has the file permissions of the user nobody.
func asNobody(t *testing.T, f func()) {
	t.Helper()
	const nobody = 65534
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	must.Get(unix.SetfsuidRetUid(nobody))(t)
	defer unix.SetfsuidRetUid(0)
	f()
}

func TestListenStale(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	dead := must.Get(net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"}))(t)
	dead.SetUnlinkOnClose(false) // as after kill -9
	dead.Close()
	must.Get(os.Stat(path))(t)
	s := must.Get(Listen(path, &fakeAgent{}, options()))(t)
	// A second server is refused, and does not remove the socket of the first.
	if _, err := Listen(path, &fakeAgent{}, options()); !errors.Is(err, ErrInUse) {
		t.Errorf("Listen() on a socket that is in use = %v, want ErrInUse", err)
	}
	if conn, err := net.Dial("unix", path); err != nil {
		t.Errorf("dialing the first server after a second Listen() failed: %v", err)
	} else {
		conn.Close()
	}
	must.Do(t, s.Close())
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Stat(socket) after Close = %v, want ErrNotExist", err)
	}
}

func TestListenRefuses(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	must.Do(t, os.WriteFile(file, []byte("precious"), 0o600))
	for name, tc := range map[string]struct{ path, want string }{
		"no directory": {filepath.Join(dir, "run", "s"), filepath.Join(dir, "run") + " must be a directory"},
		"a file":       {file, "not a socket"},
		"a directory":  {dir, "not a socket"},
		"below a file": {filepath.Join(file, "s"), file + " must be a directory"},
		"too long":     {filepath.Join(dir, strings.Repeat("x", maxSocketPath)), "the kernel's limit is 107"},
	} {
		l, err := ListenUnix(tc.path)
		if err == nil {
			l.Close()
			t.Errorf("%s: ListenUnix() succeeded, want an error containing %q", name, tc.want)
		} else if !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: ListenUnix() error = %v, want it to contain %q", name, err, tc.want)
		}
	}
	if b, err := os.ReadFile(file); err != nil || string(b) != "precious" {
		t.Errorf("after ListenUnix() on a regular file, the file contains %q (error %v), want it unchanged", b, err)
	}
}

// TestListenMakesRunDir checks that a missing directory under /run is created, as is necessary
// after a boot and in a container.
func TestListenMakesRunDir(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to write in /run")
	}
	dir := "/run/quorate-test-" + strconv.Itoa(os.Getpid())
	t.Cleanup(func() { os.RemoveAll(dir) })
	old := syscall.Umask(0o077)
	defer syscall.Umask(old)
	l := must.Get(ListenUnix(filepath.Join(dir, "s")))(t)
	defer l.Close()
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o755 {
		t.Errorf("after ListenUnix(), Stat(socket directory) = %v, %v; want mode 0755", info, err)
	}
}

func TestListenPermission(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to switch to the user nobody")
	}
	dir := t.TempDir()
	must.Do(t, os.Chmod(dir, 0o755))
	asNobody(t, func() {
		l, err := ListenUnix(filepath.Join(dir, "s"))
		if err == nil {
			l.Close()
			t.Error("ListenUnix() in a read-only directory succeeded, want ErrPermission")
		} else if !errors.Is(err, fs.ErrPermission) ||
			!strings.Contains(err.Error(), dir+" must be a directory that the daemon's user can write to") {
			t.Errorf("ListenUnix() in a read-only directory = %v, want ErrPermission with advice to make it writable",
				err)
		}
	})
}

func TestRunStops(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	asked := make(chan bool)
	agent := &fakeAgent{status: func(ctx context.Context) (st nodestatus.Status, err error) {
		close(asked)
		<-ctx.Done() // like an agent loop that has stopped
		return st, ctx.Err()
	}}
	s := must.Get(Listen(path, agent, options()))(t)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx) }()
	answer := make(chan error, 1)
	go func() {
		_, err := client(t, path).Status(context.Background())
		answer <- err
	}()
	<-asked
	cancel()
	if err := <-ended; err != nil {
		t.Errorf("Run() after cancellation = %v, want nil", err)
	}
	if err := <-answer; err == nil {
		t.Error("a Status() request that was pending at shutdown succeeded, want an error")
	}
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Stat(socket) after Run returned = %v, want ErrNotExist", err)
	}
}

// TestRunFails checks that Run returns an error if its socket is closed while it is serving.
func TestRunFails(t *testing.T) {
	s := must.Get(Listen(filepath.Join(t.TempDir(), "s"), &fakeAgent{}, options()))(t)
	must.Do(t, s.Close())
	if err := s.Run(t.Context()); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Run() on a closed socket = %v, want net.ErrClosed", err)
	}
}

func TestDeletedSocketIsCreatedAgain(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "s")
	l, _, err := listenForGroup(path, "no-such-group-here")
	must.Do(t, err)
	s := &socket{path: path, group: "no-such-group-here", log: slog.New(slog.DiscardHandler), listener: l}
	accepted := make(chan error, 1)
	go func() {
		conn, err := s.Accept()
		if err == nil {
			err = conn.Close()
		}
		accepted <- err
	}()
	must.Do(t, os.Remove(path))
	eventually.True(t, "the socket accepts a connection again", socketCheckInterval, func() bool {
		conn, err := net.Dial("unix", path)
		return err == nil && conn.Close() == nil
	})
	must.Do(t, <-accepted)
	must.Do(t, s.Close())
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Lstat() of the socket after Close = %v, want that it does not exist", err)
	}
}
