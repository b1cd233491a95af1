package inherit

import (
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/vipctl"
)

// QueueDelays tracks how long the transmit queues of each interface can delay a frame.
type QueueDelays struct {
	current       map[string]vipctl.EgressQueueDelay // by interface
	previous      map[string]vipctl.EgressQueueDelay // earlier delays, which apply until previousUntil
	previousUntil election.Instant
}

// Delay returns how long a frame can be queued on the interface. After a queue is shortened, the
// previous delay applies until its backlog has been sent.
//
//quorate:rule old-queue-delay-until-drained
func (q *QueueDelays) Delay(now election.Instant, link string) vipctl.EgressQueueDelay {
	if was := q.previous[link]; was.For > q.current[link].For && now.Before(q.previousUntil) {
		return was
	}
	return q.current[link]
}

// MaxDelay returns the longest delay of any interface.
func (q *QueueDelays) MaxDelay(now election.Instant) (longest vipctl.EgressQueueDelay) {
	for _, link := range q.Links() {
		if w := q.Delay(now, link); w.For > longest.For {
			longest = w
		}
	}
	return longest
}

// Links returns the interfaces whose transmit queues can delay frames, or could earlier, sorted by
// name.
func (q *QueueDelays) Links() []string {
	all := slices.AppendSeq(slices.Collect(maps.Keys(q.current)), maps.Keys(q.previous))
	slices.Sort(all)
	return slices.Compact(all)
}

// Set records the current delays of the interfaces.
func (q *QueueDelays) Set(now election.Instant, delays map[string]vipctl.EgressQueueDelay) {
	previous := map[string]vipctl.EgressQueueDelay{}
	for _, link := range q.Links() {
		previous[link] = q.Delay(now, link)
	}
	previousUntil := now.Add(q.MaxDelay(now).For) // computed from the old delays
	q.current = delays
	q.previous = previous
	q.previousUntil = previousUntil
}

// IsEmpty reports whether no queue currently delays frames.
func (q *QueueDelays) IsEmpty() bool { return len(q.current) == 0 }

// DrainedAt returns the time by which the last frames sent from a group's VIPs have left the host's
// transmit queues. Until then the next owner must wait, as it does after a lease deadline.
//
// The result is the earlier of two times:
//
//   - drained, when the queues were found drained, plus election.GraceWithBPFFence;
//   - closed, when the fence was closed, plus maxDelay, the worst-case queue delay.
//
// It is never before removed, when the addresses were removed. If closed is unknown, frames are
// assumed to have been sent until the removal.
//
//quorate:rule drain-queues-before-release
func DrainedAt(removed, closed, drained election.Instant, maxDelay time.Duration) election.Instant {
	if closed == 0 {
		closed = removed
		drained = 0
	}
	at := closed.Add(max(maxDelay, election.GraceWithBPFFence))
	if drained != 0 {
		at = min(at, max(drained, closed).Add(election.GraceWithBPFFence))
	}
	return max(removed, at)
}
