package api

import (
	"context"
	"errors"
	"io/fs"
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
		t.Errorf("before the group is set: %04o", got)
	}
	if warning, err := grantGroupAccess(path, "no-such-group-here"); warning != nil || err != nil || mode() != 0o660 {
		t.Errorf("without the group: warning %v, err %v, mode %04o", warning, err, mode())
	}
}

func TestListenGroup(t *testing.T) {
	g, err := user.LookupGroup("daemon")
	if err != nil || os.Geteuid() != 0 {
		t.Skipf("needs root to give a socket away, and a group daemon (%v)", err)
	}
	path := filepath.Join(t.TempDir(), "s")
	l, err := ListenUnix(path)
	must.Do(t, err)
	defer l.Close()
	warning, err := grantGroupAccess(path, "daemon")
	if warning != nil || err != nil {
		t.Fatal(warning, err)
	}
	info, err := os.Stat(path)
	must.Do(t, err)
	if gid := info.Sys().(*syscall.Stat_t).Gid; strconv.Itoa(int(gid)) != g.Gid || info.Mode().Perm() != 0o660 {
		t.Errorf("group %d, want %s; mode %04o", gid, g.Gid, info.Mode().Perm())
	}
	// Who may not give it away keeps it closed, and goes on.
	asNobody(t, func() {
		warning, err = grantGroupAccess(path, "daemon")
	})
	if warning == nil || err != nil || !strings.Contains(warning.Error(), "CAP_CHOWN") {
		t.Errorf("as nobody: warning %v, err %v", warning, err)
	}
}

// asNobody runs f with the file permissions of nobody. Only this thread has them.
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
	dead.SetUnlinkOnClose(false) // as kill -9 leaves it
	dead.Close()
	must.Get(os.Stat(path))(t)
	s := must.Get(Listen(path, &fakeAgent{}, options()))(t)
	// A second one is refused and leaves the first one's socket alone.
	if _, err := Listen(path, &fakeAgent{}, options()); !errors.Is(err, ErrInUse) {
		t.Errorf("second: %v", err)
	}
	if conn, err := net.Dial("unix", path); err != nil {
		t.Errorf("the first no longer listens: %v", err)
	} else {
		conn.Close()
	}
	must.Do(t, s.Close())
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Close left the socket: %v", err)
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
			t.Errorf("%s: no error", name)
		} else if !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v; want %q in it", name, err, tc.want)
		}
	}
	if b, err := os.ReadFile(file); err != nil || string(b) != "precious" {
		t.Errorf("the file in the way: %q, %v", b, err)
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
		t.Errorf("%v, err %v; want mode 0755", info, err)
	}
}

func TestListenPermission(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to become nobody")
	}
	dir := t.TempDir()
	must.Do(t, os.Chmod(dir, 0o755))
	asNobody(t, func() {
		l, err := ListenUnix(filepath.Join(dir, "s"))
		if err == nil {
			l.Close()
			t.Error("no error")
		} else if !errors.Is(err, fs.ErrPermission) ||
			!strings.Contains(err.Error(), dir+" must be a directory that the daemon's user can write to") {
			t.Error(err)
		}
	})
}

func TestRunStops(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	asked := make(chan bool)
	agent := &fakeAgent{status: func(ctx context.Context) (st nodestatus.Status, err error) {
		close(asked)
		<-ctx.Done() // a loop that has stopped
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
		t.Error(err)
	}
	if err := <-answer; err == nil {
		t.Error("a status came from a loop that gave none")
	}
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the socket is still there: %v", err)
	}
}

// TestRunFails checks that Run returns an error if its socket is closed while it is serving.
func TestRunFails(t *testing.T) {
	s := must.Get(Listen(filepath.Join(t.TempDir(), "s"), &fakeAgent{}, options()))(t)
	must.Do(t, s.Close())
	if err := s.Run(t.Context()); !errors.Is(err, net.ErrClosed) {
		t.Errorf("err %v", err)
	}
}
