package memlock

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// A Result describes which parts of the process LockProcess could not lock.
type Result struct {
	Program error // why the executable is not locked; nil if it is
	Heap    error // why the heap and the stacks are not locked; nil if they are
}

// processResult is nil until LockProcess has returned.
var processResult atomic.Pointer[Result]

// ProcessResult returns the result of LockProcess, and reports whether that has been called.
func ProcessResult() (Result, bool) {
	if r := processResult.Load(); r != nil {
		return *r, true
	}
	return Result{}, false
}

// LockProcess keeps the executable in memory, and the heap and the stacks out of swap. Call it at
// startup, before Lock. A failure is not returned, because the caller continues either way.
func LockProcess(log *slog.Logger) {
	// The heap comes first, because mlockall changes the flags of every existing mapping.
	var r Result
	r.Heap = lockOnFault()
	r.Program = lockProgram()
	processResult.Store(&r)

	const advice = "; grant CAP_IPC_LOCK or remove the limit for locked memory (ulimit -l)"
	switch {
	case r.Program != nil:
		log.Warn("cannot lock the program in memory, so memory pressure can pause this process"+advice,
			"error", r.Program)
	case r.Heap != nil && HostHasSwap():
		log.Warn("cannot lock the heap in memory, so swapping can pause this process"+advice, "error", r.Heap)
	}
}

// HostHasSwap reports whether the host has an active swap device or file.
func HostHasSwap() bool {
	var info unix.Sysinfo_t
	return unix.Sysinfo(&info) == nil && info.Totalswap > 0
}

// lockOnFault locks every present and future page of the process when it is first used. Without
// MCL_ONFAULT, the kernel would also populate the runtime's reservations and triple the resident
// size. The runtime still returns free memory: where madvise fails on locked pages, it remaps them.
func lockOnFault() error {
	// Under any finite limit, MCL_FUTURE could make a later mmap fail, which is fatal in Go.
	if err := checkUnlimited(); err != nil {
		return err
	}
	return os.NewSyscallError("mlockall", unix.Mlockall(unix.MCL_CURRENT|unix.MCL_FUTURE|unix.MCL_ONFAULT))
}

// checkUnlimited returns an error unless the process may lock any amount of memory.
func checkUnlimited() error {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_MEMLOCK, &limit); err != nil {
		return os.NewSyscallError("getrlimit", err)
	}
	if limit.Cur == unix.RLIM_INFINITY {
		return nil
	}
	// CAP_IPC_LOCK lifts the limit, but not inside a user namespace, so capget cannot tell. Try to
	// exceed the limit instead, with an inaccessible mapping that uses no memory.
	size := int(min(limit.Cur, math.MaxInt/2)) + unix.Getpagesize()
	probe, err := unix.Mmap(-1, 0, size, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_LOCKED)
	if err != nil {
		return fmt.Errorf("locked memory is limited to %d KiB", limit.Cur>>10)
	}
	return os.NewSyscallError("munmap", unix.Munmap(probe))
}

// lockProgram reads the whole executable into memory and locks it. The code alone is not enough,
// because the runtime reads tables in the other segments. Neither are the pages used so far,
// because a standby has not yet run the code of a takeover.
func lockProgram() error {
	pc, _, _, _ := runtime.Caller(0)
	segments, err := mappingsOfFileAt(pc)
	if err != nil {
		return err
	}
	var size uintptr
	for _, m := range segments {
		size += m.size()
	}
	for i, m := range segments {
		if err := m.lock(); err != nil {
			// A partial lock does not prevent pauses, and would use up the limit that Lock needs.
			for _, locked := range segments[:i] {
				err = errors.Join(err, locked.unlock())
			}
			return fmt.Errorf("lock %d KiB: %w", size>>10, err)
		}
	}
	return nil
}

// A mapping is a range of the address space that is backed by a file.
type mapping struct {
	start, end uintptr
	offset     uint64 // of start in the file
	device     string
	inode      uint64
}

func (m mapping) size() uintptr { return m.end - m.start }

func (m mapping) lock() error {
	if _, _, errno := unix.Syscall(unix.SYS_MLOCK, m.start, m.size(), 0); errno != 0 {
		return os.NewSyscallError("mlock", errno)
	}
	return nil
}

func (m mapping) unlock() error {
	if _, _, errno := unix.Syscall(unix.SYS_MUNLOCK, m.start, m.size(), 0); errno != 0 {
		return os.NewSyscallError("munlock", errno)
	}
	return nil
}

// mappingsOfFileAt returns all mappings of the file that is mapped at addr. It does not compare
// paths, which change when a package upgrade replaces the file.
func mappingsOfFileAt(addr uintptr) ([]mapping, error) {
	text, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		return nil, err
	}
	var all []mapping
	for line := range strings.Lines(string(text)) {
		var m mapping
		var permissions string
		_, err := fmt.Sscanf(line, "%x-%x %s %x %s %d", &m.start, &m.end, &permissions, &m.offset, &m.device, &m.inode)
		if err == nil && m.inode != 0 {
			all = append(all, m)
		}
	}
	i := slices.IndexFunc(all, func(m mapping) bool { return m.start <= addr && addr < m.end })
	if i < 0 {
		return nil, fmt.Errorf("/proc/self/maps lists no file at address %#x", addr)
	}
	file := all[i]
	return slices.DeleteFunc(all, func(m mapping) bool { return m.device != file.device || m.inode != file.inode }), nil
}
