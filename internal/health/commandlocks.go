package health

import (
	"context"
	"math"
	"slices"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/quorate/quorate/fsm"
)

// commandLocks keeps the trial of a command from overlapping with a run of the health check that it
// will replace. A script that takes a lock of its own would fail in one of the two runs. All other
// health checks are unaffected, because they will overlap with the new one anyway. The zero value is
// ready to use.
type commandLocks struct {
	mu    sync.Mutex
	locks map[string]*commandLock // by health check; only those that are held or awaited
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

// lock waits until check may run in place of itself and of the named others. It fails only if ctx is
// done. Checks that run no command never wait.
func (l *commandLocks) lock(ctx context.Context, check fsm.Check, mode lockMode, others ...string) (unlock func(), _ error) {
	if check.Command == nil {
		return func() {}, ctx.Err()
	}
	var held []func()
	unlock = func() {
		for _, release := range held {
			release()
		}
	}
	names := append([]string{check.Name}, others...)
	slices.Sort(names) // a fixed order prevents deadlocks
	for _, name := range slices.Compact(names) {
		release, err := l.lockKey(ctx, name, mode)
		if err != nil {
			unlock()
			return nil, err
		}
		held = append(held, release)
	}
	return unlock, nil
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
