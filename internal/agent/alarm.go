package agent

import (
	"sync"
	"time"

	"github.com/quorate/quorate/election"
)

// An Alarm wakes the event loop when a timer is due.
type Alarm interface {
	// Set schedules the next Wait to return at the given instant, replacing the previous schedule.
	Set(at election.Instant)
	// Wait blocks until the scheduled instant and returns true. After Close it returns false.
	Wait() bool
	Close()
}

// A timerAlarm is an Alarm backed by a Go runtime timer, which tests can run in virtual time.
type timerAlarm struct {
	now    func() election.Instant
	timer  *time.Timer
	closed chan struct{}
	close  func()
}

func newTimerAlarm(now func() election.Instant) *timerAlarm {
	a := &timerAlarm{now: now, timer: time.NewTimer(time.Hour), closed: make(chan struct{})}
	a.close = sync.OnceFunc(func() { close(a.closed) })
	return a
}

func (a *timerAlarm) Set(at election.Instant) { a.timer.Reset(max(0, at.Sub(a.now()))) }

func (a *timerAlarm) Wait() bool {
	select {
	case <-a.timer.C:
		return true
	case <-a.closed:
		return false
	}
}

func (a *timerAlarm) Close() {
	a.timer.Stop()
	a.close()
}

// A chanMutex is a mutex built on a channel. Unlike with sync.Mutex, a test in virtual time can
// detect that a goroutine is blocked on it, and so can freeze a process that holds the lock.
type chanMutex chan struct{}

func (m chanMutex) lock()   { m <- struct{}{} }
func (m chanMutex) unlock() { <-m }

func (m chanMutex) tryLock() bool {
	select {
	case m <- struct{}{}:
		return true
	default:
		return false
	}
}
