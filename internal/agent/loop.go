package agent

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
)

// RunOnce runs one iteration of the event loop. If timerFired is set, it processes the urgent
// events and the due timers; otherwise it processes all queued events. It returns when the next
// iteration is due if no event is posted first. RunOnce is for callers that drive the agent without
// Run, and must not be called concurrently.
func (a *Agent) RunOnce(timerFired bool) (wake election.Instant) {
	if timerFired {
		a.runTimers()
	} else {
		a.handleAll()
	}
	return a.finishIteration()
}

// finishIteration feeds the watchdog and returns the time of the next wakeup.
func (a *Agent) finishIteration() election.Instant {
	a.cfg.FeedWatchdog()
	return a.core.NextWakeup()
}

// runTimers processes the timers that are due. It handles queued datagrams first, so that no peer
// appears unreachable only because its datagram is still in the mailbox.
func (a *Agent) runTimers() {
	a.handleUrgent()
	// The timer can fire early, so check that the wakeup is really due.
	if now := a.cfg.Now(); !a.done && now >= a.core.NextWakeup() {
		a.step(now, core.TimerFired{})
	}
}

// handleAll processes both mailboxes. Worker results are handled in batches, and urgent events are
// handled before each batch.
func (a *Agent) handleAll() {
	a.handleUrgent()
	for replies := a.replies.drain(); len(replies) > 0 && !a.done; a.handleUrgent() {
		replies = replies[a.handlePrefix(replies):]
	}
}

// handleUrgent processes the urgent mailbox. Of several queued core.Applied events only the newest
// is delivered: during a burst of hundreds of assignments, each older one would make the core scan
// every group needlessly.
func (a *Agent) handleUrgent() {
	items := a.urgent.drain()
	newest := -1
	for i, item := range items {
		if _, applied := item.(core.Applied); applied {
			newest = i
		}
	}
	for i := 0; i < len(items) && !a.done; {
		if _, applied := items[i].(core.Applied); applied && i < newest {
			i++
		} else {
			i += a.handlePrefix(items[i:])
		}
	}
}

// handlePrefix processes the first item, or several leading items if they can be batched. It
// returns the number of items consumed.
func (a *Agent) handlePrefix(items []any) int {
	if events := batchablePrefix(items); len(events) > 1 && a.cluster != nil {
		a.handleItem(core.EventBatch{Events: events})
		return len(events)
	}
	a.handleItem(items[0])
	return 1
}

// handleItem processes one mailbox item, which is an event or a query.
func (a *Agent) handleItem(item any) {
	switch item := item.(type) {
	case core.Applied:
		a.hasManyGroups.Store(len(item.State.Document.Groups) >= core.ManyGroups)
		a.step(a.eventTime(), item)
	case core.Event:
		a.step(a.eventTime(), item)
	case func():
		item()
	}
}

// eventTime returns the timestamp for an event. It must be called after the event is dequeued: with
// an earlier clock reading, a voter would consider a lease that it confirms to expire too soon.
//
//quorate:rule read-clock-after-dequeue
func (a *Agent) eventTime() election.Instant { return a.cfg.Now() }
