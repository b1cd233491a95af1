package sim

import (
	"math/rand/v2"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// An egressQueue delays a host's frames after they have passed the fence. With the zero value,
// frames leave within election.GraceWithBPFFence.
type egressQueue struct {
	limit      time.Duration // maximum delay that the queue's settings allow
	delay      time.Duration // actual delay of frames
	unreported bool          // the agent has not yet processed the latest increase of limit
	drainedAt  time.Duration // true time by which frames queued under a higher limit have left

	since     election.Instant // lease clock time from which delay applies
	prevDelay time.Duration    // delay of frames that were queued earlier
}

func (q *egressQueue) currentDelay() time.Duration { return max(q.delay, election.GraceWithBPFFence) }

// fill raises the actual delay to the new limit. It is called as soon as the agent has processed
// the increase. A queue that fills earlier, while the process is frozen, is outside the safety
// guarantee (safety.md#assumptions).
func (q *egressQueue) fill(now election.Instant) {
	if q.unreported {
		q.since = now
		q.prevDelay = q.currentDelay()
		q.unreported = false
		q.delay = q.limit
	}
}

// departure returns the time by which a frame has left the queue, given when it passed the fence.
func (q *egressQueue) departure(passed election.Instant) election.Instant {
	if passed.Before(q.since) {
		return passed.Add(q.prevDelay)
	}
	return passed.Add(q.currentDelay())
}

// notifyQueueDelay reports the queue's maximum delay to the agent, as the daemon does first thing
// at startup.
func (p *process) notifyQueueDelay() {
	if p.txQueue == (egressQueue{}) {
		return
	}
	waits := map[string]vipctl.EgressQueueDelay{}
	// Includes frames that are already queued.
	if w := max(p.txQueue.limit, p.txQueue.drainedAt-p.w.now); w > election.GraceWithBPFFence {
		waits[device] = vipctl.EgressQueueDelay{For: w, Device: device, Kind: "tbf"}
	}
	p.post(core.QueueDelaysChanged{Delays: waits})
}

// RunQueued is like RunChaos, but the hosts have egress queues after their fences, and the queue
// limits grow and shrink.
func RunQueued(seed uint64, trace bool) *Chaos {
	r := rand.New(rand.NewPCG(seed, 6))
	e := chaosEnv(seed)
	for e.LifetimeFence || e.Weights.Slew > 0 { // slewing would change the queue delays
		seed += 1 << 40
		e = chaosEnv(seed)
	}
	e.FenceFails = 0 // failing to shorten a deadline is outside the safety guarantee
	longest := 0 * time.Second
	for _, l := range e.Leases {
		longest = max(longest, l)
	}
	e.Document.MaxHold = max(e.Document.MaxHold, longest+maxQueueDelay)
	return runFaults(e, seed, trace, func(c *Chaos) {
		if r.IntN(3) > 0 {
			c.injectFault()
			return
		}
		h := c.hosts[r.IntN(len(c.hosts))]
		h.setQueueLimit(time.Duration(r.Int64N(int64(maxQueueDelay))))
	})
}

// maxQueueDelay is the maximum delay of a simulated egress queue.
const maxQueueDelay = 400 * time.Millisecond

// setQueueLimit changes the maximum delay of the egress queue. It does nothing unless the process
// is running and has processed the previous increase.
func (h *host) setQueueLimit(limit time.Duration) {
	if !h.isRunning() || h.txQueue.unreported {
		return
	}
	h.w.tracef("n%d queues frames for up to %v", h.i+1, limit)
	was := h.txQueue
	h.txQueue.limit = limit
	if limit > was.limit {
		h.txQueue.unreported = true
		h.notifyQueueDelay()
		return
	}
	for a := range Addresses {
		h.recordLastFrame(a)
	}
	h.txQueue.delay = min(was.delay, limit)
	h.txQueue.drainedAt = max(was.drainedAt, h.w.now+election.AddDriftMargin(was.delay))
	h.notifyQueueDelay()
	h.afterIfAlive(h.txQueue.drainedAt-h.w.now, h.notifyQueueDelay) // the daemon also checks again
}
