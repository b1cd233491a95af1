package inherit

import (
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/vipctl"
)

// Queues knows for how long the queues of the devices can hold a frame back.
type QueueDelays struct {
	current       map[string]vipctl.Wait // by device, as the queues are now
	previous      map[string]vipctl.Wait // as they were before; this counts until the instant in until
	previousUntil election.Instant
}

// Wait returns how long a frame can wait that leaves by the device. A queue that has become shorter counts as before
// until it has sent what it held.
//
//quorate:rule queue-outlasts
func (q *QueueDelays) Delay(now election.Instant, link string) vipctl.Wait {
	if was := q.previous[link]; was.For > q.current[link].For && now.Before(q.previousUntil) {
		return was
	}
	return q.current[link]
}

// WaitAnywhere returns the longest time that a frame can wait that may leave by any device.
func (q *QueueDelays) MaxDelay(now election.Instant) (longest vipctl.Wait) {
	for _, link := range q.Links() {
		if w := q.Delay(now, link); w.For > longest.For {
			longest = w
		}
	}
	return longest
}

// Links returns the devices that hold frames back now, or did before.
func (q *QueueDelays) Links() []string {
	all := slices.AppendSeq(slices.Collect(maps.Keys(q.current)), maps.Keys(q.previous))
	slices.Sort(all)
	return slices.Compact(all)
}

// Set notes for how long the queues of the devices can hold frames back from now on.
func (q *QueueDelays) Set(now election.Instant, delays map[string]vipctl.Wait) {
	previous := map[string]vipctl.Wait{}
	for _, link := range q.Links() {
		previous[link] = q.Delay(now, link)
	}
	q.current, q.previous, q.previousUntil = delays, previous, now.Add(q.MaxDelay(now).For)
}

// None reports whether no queue holds frames back.
func (q *QueueDelays) IsEmpty() bool { return len(q.current) == 0 }

// DrainedAt returns when the frames that the fence let pass just before it was shut have left the host. Either the queues below the
// fence were seen to have handed them to the devices, which send them within election.GraceBPF, or the longest time that all of this can
// take is over. Until then the next owner must wait, as after a deadline. If it is not known when the fence was shut, frames may have
// passed until the address was gone.
//
//quorate:rule drained-first
func DrainedAt(gone, shut, seen election.Instant, longest time.Duration) election.Instant {
	if shut == 0 {
		shut, seen = gone, 0
	}
	at := shut.Add(max(longest, election.GraceBPF))
	if seen != 0 {
		at = min(at, max(seen, shut).Add(election.GraceBPF))
	}
	return max(gone, at)
}
