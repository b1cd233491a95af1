package sim

import (
	"math/rand/v2"
	"time"

	"github.com/quorate/quorate/fsm"
)

// RunWithLossAndPauses is like RunChaos, but most faults are heavy packet loss and pauses of the
// current owner, and the groups use keep_connections_on_failover.
func RunWithLossAndPauses(seed uint64, trace bool) *Chaos {
	return runFaults(lossEnv(seed), seed, trace, (*Chaos).injectLossOrPause)
}

func lossEnv(seed uint64) Env {
	r := rand.New(rand.NewPCG(seed, 7))
	e := FaultFreeEnv([]int{3, 3, 3, 5}[r.IntN(4)])
	e.Level, e.Faults, e.ExtremeDrift, e.ProbeTime = fsm.Level, 12, r.IntN(2) == 0, 10*time.Millisecond
	e.Net = NetQuality{Dup: 0.1, Late: 0.05 * float64(r.IntN(3)), Latest: 2 * e.Leases[0]}
	if r.IntN(4) == 0 {
		e.Slow = 0.1
		e.UnbindFails = 0.2
		e.FenceFails = 0.02
		e.Lag = 0.1
	}
	e.Document = makeDocument(e.Document.MaxHold, []int{0, 0, 2, 5}[r.IntN(4)])
	for i := range e.Document.Groups {
		g := &e.Document.Groups[i]
		g.KeepFor = 2 * time.Second
		g.KeepOnFailover = time.Second
	}
	e.Weights = faultWeights{
		Block:       1,
		Heal:        3,
		Kill:        2,
		Move:        3,
		Stop:        2,
		Trap:        2,
		Ambush:      1,
		Slew:        1,
		Release:     1,
		DetachFence: 1,
	}
	return e
}

// injectLossOrPause injects one fault, usually on the host that holds the first VIP.
func (x *Chaos) injectLossOrPause() {
	h := x.Holder(0)
	if h == nil || x.chance(0.2) {
		h = x.hosts[x.rng.IntN(len(x.hosts))]
	}
	switch x.rng.IntN(6) {
	case 0, 1:
		in := x.oneOf(0, 0.6, 0.8, 0.95)
		out := x.oneOf(0, 0, 0.6, 0.95)
		x.tracef("FAULT loss of %v in and %v out, n%d", in, out, h.i+1)
		x.setLoss(h.i, in, out)
		x.after(x.jitter(x.lease, 4*x.lease), func() { x.setLoss(h.i, 0, 0) })
	case 2:
		x.tracef("FAULT stalled daemon, n%d", h.i+1)
		x.freezeTemporarily(h)
	case 3:
		x.pauseHost(h, x.jitter(x.lease/2, 4*x.lease))
	default:
		x.injectFault()
	}
}

// pauseHost pauses a whole host, whose clock keeps running. Unlike a stalled daemon, it misses the
// packets that are sent to it meanwhile.
func (x *Chaos) pauseHost(h *host, d time.Duration) {
	if !h.isRunning() {
		return
	}
	x.tracef("FAULT paused host, n%d", h.i+1)
	h.freeze()
	x.isolate(h.i)
	p := h.process
	x.after(d, func() {
		for o := range x.hosts {
			x.unblock(o, h.i)
			x.unblock(h.i, o)
		}
		p.thaw()
	})
}
