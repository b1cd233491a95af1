package daemon

import (
	"fmt"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A killTimer is a POSIX timer that sends SIGKILL to this process. The kernel delivers that signal even if
// the process is stopped, frozen or deadlocked. Child processes do not inherit the timer.
type killTimer int32

// sigevent is struct sigevent of sigevent(3type), padded to at least its 64 bytes.
type sigevent struct {
	_      uintptr
	signal int32
	_      int32 // how to notify; zero is SIGEV_SIGNAL
	_      [56]byte
}

// newKillTimer returns a timer that is not set.
func newKillTimer() (killTimer, error) {
	event := sigevent{signal: int32(unix.SIGKILL)}
	var timer killTimer
	_, _, errno := unix.Syscall(unix.SYS_TIMER_CREATE, unix.CLOCK_MONOTONIC,
		uintptr(unsafe.Pointer(&event)), uintptr(unsafe.Pointer(&timer)))
	if errno != 0 {
		return 0, fmt.Errorf("timer_create: %w", errno)
	}
	return timer, nil
}

// set makes the timer expire after d, in place of any earlier time.
func (t killTimer) set(d time.Duration) {
	spec := unix.ItimerSpec{Value: unix.NsecToTimespec(max(d.Nanoseconds(), 1))} // zero would disarm the timer
	// The call fails only for an invalid timer or time.
	_, _, _ = unix.Syscall6(unix.SYS_TIMER_SETTIME, uintptr(t), 0, uintptr(unsafe.Pointer(&spec)), 0, 0, 0)
}
