package memlock

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/resident"
)

// inChild reports whether the test runs in a process of its own. If not, it runs the test in one,
// because LockProcess would affect the other tests.
func inChild(t *testing.T) bool {
	const variable = "QUORATE_TEST_MEMLOCK_CHILD"
	if os.Getenv(variable) != "" {
		return true
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), variable+"=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("the test failed in its child process: %v\n%s", err, out)
	}
	return false
}

// skipIfLimited skips the test if the process may not lock all its memory.
func skipIfLimited(t *testing.T) {
	if err := checkUnlimited(); err != nil {
		t.Skip(err)
	}
}

// limitLocking sets the limit for locked memory, and subjects the calling goroutine to it.
func limitLocking(t *testing.T, limit uint64) {
	runtime.LockOSThread() // capabilities belong to a thread
	must.Do(t, unix.Setrlimit(unix.RLIMIT_MEMLOCK, &unix.Rlimit{Cur: limit, Max: limit}))
	var none [2]unix.CapUserData
	must.Do(t, unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0]))
}

// lockProcess calls LockProcess, and returns its result and its log.
func lockProcess(t *testing.T) (Result, string) {
	if _, called := ProcessResult(); called {
		t.Error("ProcessResult() reports a result before LockProcess was called, want none")
	}
	var logged bytes.Buffer
	LockProcess(slog.New(slog.NewTextHandler(&logged, nil)))
	r, called := ProcessResult()
	if !called {
		t.Error("ProcessResult() reports no result after LockProcess was called, want one")
	}
	return r, logged.String()
}

// statusBytes returns a size from /proc/self/status.
func statusBytes(t *testing.T, field string) int {
	_, rest, _ := strings.Cut(string(must.Get(os.ReadFile("/proc/self/status"))(t)), field+":")
	var kB int
	must.Get(fmt.Sscan(rest, &kB))(t)
	return kB << 10
}

// isLocked reports whether the page at addr is locked. The kernel rejects MADV_COLD for such pages.
func isLocked(addr uintptr) bool {
	page := uintptr(unix.Getpagesize())
	_, _, errno := unix.Syscall(unix.SYS_MADVISE, addr&^(page-1), page, unix.MADV_COLD)
	return errno == unix.EINVAL
}

func TestLockProcessLocksWholeProgram(t *testing.T) {
	skipIfLimited(t)
	if !inChild(t) {
		return
	}
	if r, logged := lockProcess(t); r != (Result{}) || logged != "" {
		t.Fatalf("LockProcess() result = %+v and log = %q, want no errors and an empty log", r, logged)
	}
	pc, _, _, _ := runtime.Caller(0)
	segments := must.Get(mappingsOfFileAt(pc))(t)
	if len(segments) < 3 {
		t.Errorf("mappings of the executable = %+v, want at least three: code, constants and variables", segments)
	}
	pagemap := must.Get(os.Open("/proc/self/pagemap"))(t)
	defer pagemap.Close()
	page := uintptr(unix.Getpagesize())
	for _, m := range segments {
		for addr := m.start; addr < m.end; addr += page {
			var entry [8]byte
			must.Get(pagemap.ReadAt(entry[:], int64(addr/page)*8))(t)
			if present := entry[7]&0x80 != 0; !present || !isLocked(addr) {
				t.Fatalf("after LockProcess, page %#x of mapping %+v: present = %t, locked = %t; want both true",
					addr, m, present, isLocked(addr))
			}
		}
	}
}

// TestLockProcessLocksHeapOnUse checks that memory allocated later is locked, but is resident only
// while it is in use.
func TestLockProcessLocksHeapOnUse(t *testing.T) {
	skipIfLimited(t)
	if !inChild(t) {
		return
	}
	const size = 128 << 20
	before := statusBytes(t, "RssAnon")
	lockProcess(t)
	block := make([]byte, size)
	if grown := statusBytes(t, "RssAnon") - before; grown > size/2 {
		t.Errorf("after LockProcess, an unused allocation made %d bytes resident, want at most %d", grown, size/2)
	}
	for i := 0; i < size; i += unix.Getpagesize() {
		block[i] = 1
	}
	addr := uintptr(unsafe.Pointer(&block[size/2]))
	if !isLocked(addr) {
		t.Error("memory allocated after LockProcess is not locked, want it locked")
	}
	inUse := statusBytes(t, "RssAnon")
	runtime.KeepAlive(block)
	debug.FreeOSMemory()
	if freed := inUse - statusBytes(t, "RssAnon"); freed < size/2 {
		t.Errorf("FreeOSMemory() returned %d of %d locked bytes to the kernel, want at least half", freed, size)
	}
	if !isLocked(addr) {
		t.Error("memory returned to the kernel lost its lock, want it locked for its next use")
	}
}

// TestLockProcessUnderLimit checks that a process with a low limit warns, locks nothing and can
// still allocate.
func TestLockProcessUnderLimit(t *testing.T) {
	if !inChild(t) {
		return
	}
	limitLocking(t, 64<<10)
	r, logged := lockProcess(t)
	if r.Program == nil || r.Heap == nil || !strings.Contains(r.Heap.Error(), "limited to 64 KiB") {
		t.Errorf("LockProcess() under a 64 KiB limit = %+v, want a Program error, and a Heap error that names the limit",
			r)
	}
	if strings.Count(logged, "\n") != 1 || !strings.Contains(logged, "CAP_IPC_LOCK") {
		t.Errorf("LockProcess() under a 64 KiB limit logged %q, want one warning that names CAP_IPC_LOCK", logged)
	}
	if locked := statusBytes(t, "VmLck"); locked != 0 {
		t.Errorf("LockProcess() under a 64 KiB limit left %d bytes locked, want 0", locked)
	}
	must.Get(unix.Mmap(-1, 0, 1<<20, unix.PROT_READ, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS))(t)
}

// TestLockProcessKeepsMaxSize checks that LockProcess does not cause a large database to be locked
// through bbolt's mapping.
func TestLockProcessKeepsMaxSize(t *testing.T) {
	skipIfLimited(t)
	if !inChild(t) {
		return
	}
	lockProcess(t)
	path := filepath.Join(t.TempDir(), "db")
	file := must.Get(os.Create(path))(t)
	defer file.Close()
	f := Lock(path, slog.New(slog.DiscardHandler))
	must.Do(t, file.Truncate(MaxSize+1))
	must.Get(unix.Mmap(int(file.Fd()), 0, 4*MaxSize, unix.PROT_READ, unix.MAP_SHARED))(t)
	f.Extend()
	must.Do(t, f.Close())
	if got := resident.LockedBytes(t, os.Getpid(), path); got != MaxSize {
		t.Errorf("%d bytes of a second mapping of an oversized file are locked, want %d", got, MaxSize)
	}
}
