package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// RunQuickRestarts runs a simulation in which processes repeatedly restart within their lease.
// Meanwhile their VIPs are reassigned, moved to other groups, removed from the host or handed over
// in planned moves.
func RunQuickRestarts(seed uint64, trace bool) *Chaos {
	return runFaults(quickRestartEnv(seed), seed, trace, (*Chaos).injectRestartFault)
}

// quickRestartEnv returns an environment whose leases are long enough for a restart, with a random
// cluster configuration from the start.
func quickRestartEnv(seed uint64) Env {
	r := rand.New(rand.NewPCG(seed, 5))
	e := chaosEnv(seed)
	if e.LifetimeFence || e.Hosts < 2 {
		e = chaosEnv(seed + 1<<40)
		e.LifetimeFence = false
	}
	if e.Weights.Document == 0 {
		e.Weights.Document = 2
	}
	if r.IntN(2) == 0 {
		// most VIPs survive a restart on a good network
		e.Lag = 0
		e.Net.Loss = 0
		e.Net.Late = 0
	}
	if e.Level > 1 && r.IntN(3) == 0 {
		// a delayed agent may have unprocessed datagrams
		e.Hold = true
		e.Starved = 0
		e.Slow = 0
	}
	e.SplitRenewals = r.IntN(4) == 0
	e.Document = e.randomLayout(e.Document.MaxHold, r)
	return e
}

// injectRestartFault injects one random fault, usually related to a restart and aimed at a host
// that holds a VIP.
func (x *Chaos) injectRestartFault() {
	h := x.hosts[x.rng.IntN(len(x.hosts))]
	if o, _ := x.randomOwner(); o != nil && x.chance(0.7) {
		h = o
	}
	kinds := []struct {
		name string
		do   func(h *host)
	}{
		{"back", x.restartQuickly},
		{"back to another document", x.restartWithNewDocument},
		{"back, and others have it", x.restartAndReassign},
		{"all back", func(*host) { x.restartAll() }},
		{"back twice", x.restartRepeatedly},
		{"back, and to let go", x.restartAndRelease},
		{"back after a release by hand", x.restartAfterManualRelease},
		{"addresses flushed", x.flushAddresses},
		{"parting", x.interruptHandover},
		{"fence refuses", func(*host) { x.failFenceWrites() }},
		{"documents in a row", func(*host) { x.applyDocumentBurst() }},
		{"to and fro", x.reassignRepeatedly},
		{"card", x.unplugSecondNIC},
		{"frozen while it is all given away", x.freezeAndReassign},
		{"held on", x.isolateBeyondLease},
		{"the others back", x.restartOthers},
	}
	if i := x.rng.IntN(len(kinds) + 6); i < len(kinds) {
		x.tracef("RETURN %s, n%d", kinds[i].name, h.i+1)
		kinds[i].do(h)
		return
	}
	x.injectFault()
}

// restartQuickly kills the process and restarts it in time to keep its VIPs.
func (x *Chaos) restartQuickly(h *host) {
	if x.chance(0.3) {
		h.lease = x.env.Leases[x.rng.IntN(len(x.env.Leases))]
	}
	h.restart(x.jitter(time.Millisecond, x.lease/10))
}

// restartWithNewDocument restarts the process and changes the cluster configuration one or more
// times while it is down or doing its startup cleanup.
func (x *Chaos) restartWithNewDocument(h *host) {
	x.restartQuickly(h)
	for range 1 + x.rng.IntN(3) {
		x.afterUnlessHealed(x.jitter(0, x.lease/3), x.applyRandomDocument)
	}
	if x.chance(0.5) {
		x.afterUnlessHealed(x.jitter(0, x.lease/2), func() { x.reassignGroups(h) })
	}
	if x.chance(0.3) {
		x.afterUnlessHealed(x.jitter(0, x.lease/2), func() { x.isolate(h.i) })
	}
}

func (x *Chaos) applyRandomDocument() {
	l := x.leader()
	if l == nil || !x.state(l).Formed() {
		return
	}
	st := x.state(l)
	doc := x.env.randomLayout(st.Document.MaxHold, x.rng)
	// A failed append only skips this fault.
	_, _ = x.appendCommand(l.i, fsm.Command{Replace: &fsm.Replace{Seen: st.Document.Revision, Document: doc}})
}

// reassignGroups moves a random subset of the groups to random hosts, with a bias towards h.
func (x *Chaos) reassignGroups(h *host) {
	l := x.leader()
	if l == nil {
		return
	}
	for _, g := range x.state(l).Document.Groups {
		if x.chance(0.6) {
			to := x.hosts[x.rng.IntN(len(x.hosts))]
			if x.chance(0.3) {
				to = h
			}
			x.move(g.Name, to)
		}
	}
}

// restartAndReassign restarts the process and reassigns groups. The process may learn of the new
// owners late or not at all.
func (x *Chaos) restartAndReassign(h *host) {
	x.restartQuickly(h)
	if x.chance(0.4) {
		x.delayDatagrams(x.jitter(x.lease/2, 2*x.lease))
	}
	x.afterUnlessHealed(x.jitter(0, x.lease/2), func() { x.reassignGroups(h) })
	x.afterUnlessHealed(x.jitter(0, x.lease/2), func() {
		switch x.rng.IntN(3) {
		case 0:
			x.isolate(h.i)
		case 1:
			x.blockRandomPeer(h)
		}
	})
}

func (x *Chaos) restartAll() {
	for _, h := range x.hosts {
		if x.chance(0.9) {
			x.restartQuickly(h)
		}
	}
	if x.chance(0.5) {
		x.afterUnlessHealed(x.jitter(0, 2*x.lease), x.applyRandomDocument)
	}
}

func (x *Chaos) restartRepeatedly(h *host) {
	x.restartQuickly(h)
	for at := time.Duration(0); at < x.lease && x.chance(0.7); {
		at += x.jitter(time.Millisecond, x.lease/4)
		x.afterUnlessHealed(at, func() { x.restartQuickly(h) })
	}
	if x.chance(0.5) {
		x.afterUnlessHealed(x.jitter(0, x.lease), x.applyRandomDocument)
	}
	if x.chance(0.5) {
		x.afterUnlessHealed(x.jitter(0, x.lease), func() { x.reassignGroups(h) })
	}
}

// restartAndRelease restarts the process and soon afterwards injects a fault that makes it release
// its VIPs.
func (x *Chaos) restartAndRelease(h *host) {
	x.restartQuickly(h)
	x.afterUnlessHealed(x.jitter(0, x.lease/2), func() {
		switch x.rng.IntN(6) {
		case 0:
			h.releaseManually()
		case 1:
			x.stopAndRestart(h)
		case 2:
			x.flapCarrier(h, x.jitter(time.Millisecond, x.lease))
		case 3:
			if x.env.Weights.Slew > 0 {
				x.slewRandomly(h)
			}
		case 4:
			x.detachFence(h)
		default:
			h.freeze()
			x.after(x.jitter(time.Millisecond, x.lease), h.thaw)
		}
	})
	if x.chance(0.3) {
		x.afterUnlessHealed(x.jitter(0, x.lease), func() { x.isolate(h.i) })
	}
}

// restartAfterManualRelease kills the daemon, clears its fence with `quorate release`, and starts
// it again.
func (x *Chaos) restartAfterManualRelease(h *host) {
	h.kill()
	x.after(x.jitter(0, x.lease/20), func() {
		if !h.alive {
			h.releaseManually()
		}
		x.after(x.jitter(0, x.lease/20), h.start)
	})
}

// flushAddresses removes all VIPs from the host, up to four times.
func (x *Chaos) flushAddresses(h *host) {
	for range 1 + x.rng.IntN(4) {
		x.after(x.jitter(0, x.lease/4), func() {
			for a := range Addresses {
				h.removeAddress(a)
			}
		})
	}
	if x.chance(0.5) {
		x.afterUnlessHealed(x.jitter(0, x.lease/4), func() { x.reassignGroups(h) })
	}
	if x.chance(0.3) {
		x.afterUnlessHealed(x.jitter(0, x.lease/4), x.applyRandomDocument)
	}
}

// interruptHandover injects a fault into the few milliseconds of a planned move in which the old
// owner resets its connections.
func (x *Chaos) interruptHandover(h *host) {
	if !h.isRunning() {
		return
	}
	h.trap = &trap{point: beforeReset, do: func() {
		switch x.rng.IntN(4) {
		case 0:
			x.killAndRestart(h)
		case 1:
			x.restartQuickly(h)
		case 2:
			x.freezeTemporarily(h)
		default:
			x.after(x.jitter(0, 5*time.Millisecond), func() { x.reassignGroups(h) })
			x.after(x.jitter(0, 5*time.Millisecond), x.applyRandomDocument)
		}
	}}
	if l := x.leader(); l != nil {
		for _, g := range x.state(l).Document.Groups {
			x.move(g.Name, x.hosts[x.rng.IntN(len(x.hosts))])
		}
	}
	if x.chance(0.5) {
		x.afterUnlessHealed(x.jitter(0, 20*time.Millisecond), func() { x.reassignGroups(h) })
	}
	if x.chance(0.3) {
		h.post(core.ReleaseRequested{})
	}
}

// failFenceWrites temporarily makes many fence writes fail, at any position within a batch.
func (x *Chaos) failFenceWrites() {
	if x.env.Queues {
		return // failing to shorten a deadline is outside the safety guarantee
	}
	was := x.env.FenceFails
	x.env.FenceFails = x.oneOf(0.2, 0.5)
	x.afterUnlessHealed(x.jitter(time.Millisecond, x.lease/2), func() { x.env.FenceFails = min(was, 0.05) })
	if l := x.leader(); l != nil && x.chance(0.7) {
		x.reassignGroups(l)
	}
	if x.chance(0.5) {
		for _, h := range slices.Clone(x.hosts) {
			if x.chance(0.3) {
				x.restartQuickly(h)
			}
		}
	}
}
