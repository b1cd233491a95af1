package host

import (
	"fmt"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
)

// requestAs asks the guard process of a cluster to unlock, on a thread that runs as the given user.
// It closes the returned channel when the request has been answered.
func requestAs(t *testing.T, uid uint32, cluster string) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked, so that the thread ends with the goroutine
		// Unlike unix.Setresuid, the system call affects only this thread.
		if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, 0, uintptr(uid), 0); errno != 0 {
			t.Errorf("setresuid(%d) = %v, want success", uid, errno)
			return
		}
		defer unix.RawSyscall(unix.SYS_SETRESUID, 0, 0, 0)
		if !requestGuardUnlock(cluster) {
			t.Errorf("requestGuardUnlock() as user %d = false, want a guard process to listen", uid)
		}
	}()
	return done
}

func TestOnlyDaemonUserEndsGuard(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to connect as other users")
	}
	const daemonUser, otherUser = 64001, 64002
	cluster := fmt.Sprintf("guard-test-%d", os.Getpid())
	for _, uid := range []uint32{0, daemonUser} {
		requested, unlock, err := LockUntilRequested(cluster, func(uid uint32) bool { return uid == daemonUser })
		must.Do(t, err)
		select {
		case <-requested:
			t.Error("the guard process obeyed an unprivileged user, want it to keep the lock")
		case <-requestAs(t, otherUser, cluster):
		}
		answered := requestAs(t, uid, cluster)
		select {
		case <-requested:
		case <-answered:
			t.Errorf("the guard process ignored user %d, want it to give up the lock", uid)
		}
		unlock()
		<-answered
	}
}
