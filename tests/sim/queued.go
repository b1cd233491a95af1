package sim

import (
	"math/rand/v2"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// A queue is what the frames of a host wait in after the fence let them pass. The zero
// value holds nothing back: they leave within election.GraceBPF.
type egressQueue struct {
	limit      time.Duration // by its limits
	delay      time.Duration // for how long frames do wait
	unreported bool          // the agent has not yet taken what it was told last
	drainedAt  time.Duration // when what a longer one held has left

	since     election.Instant // from when frames wait for as long as that, by the host's clock
	prevDelay time.Duration    // and for how long those waited that came earlier
}

func (q *egressQueue) currentDelay() time.Duration { return max(q.delay, election.GraceBPF) }

// fill: a queue that has become longer is full at once, and that is as soon as the agent
// knows of it. One that is filled before, by a process that stands still, is beyond what is
// promised (safety.md, section 1).
func (q *egressQueue) fill(now election.Instant) {
	if q.unreported {
		q.since, q.prevDelay = now, q.currentDelay()
		q.unreported, q.delay = false, q.limit
	}
}

// left is when a frame has left that the fence let pass at an instant.
func (q *egressQueue) departure(passed election.Instant) election.Instant {
	if passed.Before(q.since) {
		return passed.Add(q.prevDelay)
	}
	return passed.Add(q.currentDelay())
}

// tellQueue tells the agent, as the daemon does before anything else.
func (p *process) notifyQueueDelay() {
	if p.txQueue == (egressQueue{}) {
		return
	}
	waits := map[string]vipctl.Wait{}
	if w := max(p.txQueue.limit, p.txQueue.drainedAt-p.w.now); w > election.GraceBPF { // what waits now counts too
		waits[device] = vipctl.Wait{For: w, Device: device, Kind: "tbf"}
	}
	p.post(core.QueueDelaysChanged{Delays: waits})
}

// RunQueued makes the run of a seed with the faults of RunChaos, on hosts that hold frames
// back below their fences, and whose queues become longer and shorter.
func RunQueued(seed uint64, trace bool) *Chaos {
	r := rand.New(rand.NewPCG(seed, 6))
	e := chaosEnv(seed)
	for e.LifetimeFence || e.Weights.Slew > 0 { // a slewed clock has queues of another length
		seed += 1 << 40
		e = chaosEnv(seed)
	}
	e.FenceFails = 0 // a deadline that cannot be moved forward is beyond what is promised
	longest := 0 * time.Second
	for _, l := range e.Leases {
		longest = max(longest, l)
	}
	e.Document.MaxHold = max(e.Document.MaxHold, longest+maxQueueDelay)
	return runFaults(e, seed, trace, func(x *Chaos) {
		if r.IntN(3) > 0 {
			x.injectFault()
			return
		}
		h := x.hosts[r.IntN(len(x.hosts))]
		h.setQueueLimit(time.Duration(r.Int64N(int64(maxQueueDelay))))
	})
}

// maxQueue is the longest that a queue holds frames back here.
const maxQueueDelay = 400 * time.Millisecond

// requeue sets another limit, while the process can take note of it.
func (h *host) setQueueLimit(limit time.Duration) {
	if !h.isRunning() || h.txQueue.unreported {
		return
	}
	h.w.tracef("n%d holds frames back for up to %v", h.i+1, limit)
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
	h.txQueue.drainedAt = max(was.drainedAt, h.w.now+election.WithDrift(was.delay))
	h.notifyQueueDelay()
	h.afterIfAlive(h.txQueue.drainedAt-h.w.now, h.notifyQueueDelay) // as the daemon, which looks again
}
