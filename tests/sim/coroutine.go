package sim

import (
	"iter"

	"github.com/quorate/quorate/election"
)

// A coroutine is one simulated thread of a process. It runs until it calls wait, and continues when
// it is resumed.
type coroutine struct {
	p             *process
	next          func() (struct{}, bool)
	stop          func()
	yield         func(struct{}) bool
	ended         bool
	lastClockRead election.Instant // the value that Now last returned to this coroutine
}

// killedPanic is the panic value that unwinds the stack of a coroutine whose process was killed.
type killedPanic struct{}

// spawn returns a coroutine that will run body when it is first resumed.
func (p *process) spawn(body func(c *coroutine)) *coroutine {
	c := &coroutine{p: p}
	c.next, c.stop = iter.Pull(func(yield func(struct{}) bool) {
		c.yield = yield
		defer func() {
			c.ended = true
			if r := recover(); r != nil {
				if _, ok := r.(killedPanic); !ok {
					panic(r)
				}
			}
		}()
		body(c)
	})
	p.coroutines = append(p.coroutines, c)
	return c
}

// wait yields control until the coroutine is resumed. If the process is killed in the meantime,
// wait panics with killedPanic instead of returning.
func (c *coroutine) wait() {
	if !c.yield(struct{}{}) {
		panic(killedPanic{})
	}
}

// resume runs c until it waits or finishes. If the process is frozen, c is resumed when the process
// thaws.
func (p *process) resume(c *coroutine) {
	switch {
	case !p.alive || c.ended:
		return
	case p.frozen:
		p.suspended = append(p.suspended, c)
		return
	}
	before := p.current
	p.current = c
	c.next()
	p.current = before
	if p.alive {
		p.schedule()
	}
}
