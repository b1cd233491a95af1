package agent

import (
	"sync"
	"time"

	"github.com/quorate/quorate/election"
)

// An Alarm wakes the loop when something is due.
type Alarm interface {
	// Set makes the next Wait return at that instant, instead of the one that was set before.
	Set(at election.Instant)
	// Wait waits for the instant and returns true. After Close it returns false.
	Wait() bool
	Close()
}

// A timerAlarm is an Alarm that uses a timer of the Go runtime. In tests that runs in virtual time.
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

// A lock works like a sync.Mutex. In addition, a test in virtual time can see that somebody waits for it. There a
// frozen process can stand still while it holds the lock.
type chanMutex chan struct{}

func (l chanMutex) lock()   { l <- struct{}{} }
func (l chanMutex) unlock() { <-l }

func (l chanMutex) tryLock() bool {
	select {
	case l <- struct{}{}:
		return true
	default:
		return false
	}
}
