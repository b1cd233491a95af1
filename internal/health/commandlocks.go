package health

import (
	"context"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/quorate/quorate/fsm"
)

// commandLocks keeps the trial of a command from overlapping with another run of the same health
// check or program. A script that takes a lock of its own would fail in one of the two runs.
// The zero value is ready to use.
type commandLocks struct {
	mu    sync.Mutex
	locks map[string]*commandLock // only those that are held or awaited
}

// A commandLock is a fair readers-writer lock whose callers can give up waiting.
type commandLock struct {
	*semaphore.Weighted
	users int // guarded by commandLocks.mu
}

// A lockMode is the weight with which a commandLock is acquired.
type lockMode int64

const (
	shared    lockMode = 1             // for configured checks, which never wait for each other
	exclusive lockMode = math.MaxInt32 // for trials
)

// lock waits until check may run. It fails only if ctx is done. Checks that run no command never wait.
func (l *commandLocks) lock(ctx context.Context, check fsm.Check, mode lockMode) (unlock func(), _ error) {
	if check.Command == nil {
		return func() {}, ctx.Err()
	}
	unlockCheck, err := l.lockKey(ctx, "check "+check.Name, mode)
	if err != nil {
		return nil, err
	}
	unlockProgram, err := l.lockKey(ctx, "program "+programOf(check), mode)
	if err != nil {
		unlockCheck()
		return nil, err
	}
	return func() {
		unlockProgram()
		unlockCheck()
	}, nil
}

func (l *commandLocks) lockKey(ctx context.Context, key string, mode lockMode) (unlock func(), _ error) {
	lock := l.addUser(key)
	if err := lock.Acquire(ctx, int64(mode)); err != nil {
		l.removeUser(key)
		return nil, err
	}
	return func() {
		lock.Release(int64(mode))
		l.removeUser(key)
	}, nil
}

func (l *commandLocks) addUser(key string) *commandLock {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.locks == nil {
		l.locks = map[string]*commandLock{}
	}
	if l.locks[key] == nil {
		l.locks[key] = &commandLock{Weighted: semaphore.NewWeighted(int64(exclusive))}
	}
	l.locks[key].users++
	return l.locks[key]
}

func (l *commandLocks) removeUser(key string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.locks[key].users--
	if l.locks[key].users == 0 {
		delete(l.locks, key)
	}
}

// launchers are programs that run whatever their arguments say, so that unrelated checks share them.
var launchers = []string{"sh", "bash", "dash", "env", "sudo", "timeout", "perl", "python", "python3"}

// programOf identifies the program of a command check, whatever its arguments. It returns "" for
// other checks.
func programOf(check fsm.Check) string {
	if check.Command == nil || len(check.Command.Argv) == 0 {
		return ""
	}
	argv := check.Command.Argv
	switch {
	case !slices.Contains(launchers, filepath.Base(argv[0])):
		return argv[0]
	case len(argv) > 1 && filepath.IsAbs(argv[1]):
		return argv[1]
	}
	return strings.Join(argv, " ")
}
