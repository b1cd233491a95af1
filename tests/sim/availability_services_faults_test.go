package sim

import (
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/sim/raftmodel"
)

// This file holds the true state of the services that a serviceOracle watches, and their faults.

// A serviceFault is a lasting fault of one service on one host.
type serviceFault uint8

const (
	noServiceFault serviceFault = iota
	startFails                  // the start hook fails
	startHangs                  // the start hook times out
	diesAtStart                 // the start hook succeeds, but the service never works
	crashLoops                  // the service crashes soon after each start
	stalls                      // the service does not work, but recovers by itself after the fault
	numServiceFaults
)

func (f serviceFault) String() string {
	return [...]string{"is repaired", "has a failing start hook", "has a hanging start hook", "dies at its start",
		"crashes soon after its start", "stalls"}[f]
}

// never is later than the end of any run.
const never = 1000 * time.Hour

// A serviceProcess is the true state of one service on one host.
type serviceProcess struct {
	fault serviceFault
	// The process works from readyAt until diesAt, unless it stalls. Both are zero while it is stopped.
	readyAt, diesAt time.Duration
	// The failed attempts in the current state, and when the last one began.
	failedAttempts int
	attemptedAt    time.Duration
}

// works reports whether the service of g on h would answer a client now. Without a start hook, the
// service runs on every host.
func (o *serviceOracle) works(g *watchedService, h *host) bool {
	p := &g.processes[h.i]
	isRunning := !g.hasStartHook() || p.readyAt <= o.now && o.now < p.diesAt
	return isRunning && p.fault != stalls
}

// runHook decides how a hook ends, and applies its effect to the service.
func (o *serviceOracle) runHook(h *host, run core.RunHook) hookBehavior {
	g := o.group(run.Group)
	o.trackRetry(g)
	b := hookBehavior{took: o.randomDuration(minServiceHookTime, maxServiceHookTime)}
	if run.Hook.IsStart() {
		b.result = o.startService(g, h, b.took)
		return b
	}
	o.trackStop(g, h)
	p := &g.processes[h.i]
	a := o.newestState().Assignments[g.Name]
	if followsPartner := a.Owner != h.node.ID && a.Reason == fsm.ReasonAffinity; followsPartner && p.readyAt != 0 {
		p.failedAttempts = 0 // the attempt was cut short before it could fail
	}
	p.stop()
	return b
}

func (p *serviceProcess) stop() {
	p.readyAt = 0
	p.diesAt = 0
}

// startService returns the result of a start hook that takes hookTime. Like systemctl start, the
// hook leaves a running service alone.
func (o *serviceOracle) startService(g *watchedService, h *host, hookTime time.Duration) hookResult {
	p := &g.processes[h.i]
	if o.now < p.diesAt {
		return hookSucceeds
	}
	if p.fault != noServiceFault {
		o.trackFailedAttempt(g, h)
	}
	p.readyAt = o.now + hookTime + o.randomDuration(0, maxWarmUp)
	switch p.fault {
	case startFails:
		return hookFails
	case startHangs:
		return hookHangs
	case diesAtStart:
	case crashLoops:
		p.diesAt = p.readyAt + o.randomDuration(0, maxCrashLoopUptime)
	default:
		p.diesAt = never
	}
	return hookSucceeds
}

// crashService kills the service behind the VIP of g, if a health check can notice that.
func (o *serviceOracle) crashService(g *watchedService) {
	h := o.Holder(g.addr)
	if h == nil || !g.hasStartHook() || !g.hasOwnerCheck() {
		return
	}
	wasStable := g.workedFor >= stableUptime
	if !wasStable {
		g.trackFailure(o.now, true)
	}
	o.begin("service %s crashes on n%d after %v", g.Name, h.i+1, g.workedFor)
	g.processes[h.i].stop()
	g.hasCrashed = true
	g.crashedWhenStable = wasStable
}

// breakService gives one service a lasting fault on some hosts or on all, and may crash it.
func (o *serviceOracle) breakService() {
	g := o.randomGroup()
	fault := serviceFault(1 + o.rand.IntN(int(numServiceFaults)-1))
	switch { // only faults that quorate can notice
	case !g.hasStartHook() && !g.hasOwnerCheck():
		return
	case !g.hasStartHook():
		fault = stalls
	case !g.hasOwnerCheck():
		fault = []serviceFault{startFails, startHangs}[o.rand.IntN(2)]
	}
	if fault == stalls {
		g.trackFailure(o.now, true)
	}
	everywhere := o.rand.IntN(2) == 0
	for _, h := range o.members() {
		if everywhere || o.rand.IntN(2) == 0 {
			o.begin("service %s %v on n%d", g.Name, fault, h.i+1)
			g.processes[h.i].fault = fault
		}
	}
	if fault != stalls && o.rand.IntN(4) > 0 {
		o.crashService(g)
	}
}

// repairServices ends the lasting faults of all services. A dead service stays dead.
func (o *serviceOracle) repairServices() {
	o.begin("all services are repaired")
	for _, g := range o.groups {
		for i := range g.processes {
			g.processes[i].fault = noServiceFault
		}
	}
}

// repairAll ends every lasting fault.
func (o *serviceOracle) repairAll() {
	o.repairServices()
	for _, h := range o.members() {
		if o.poweredOff[h.i] {
			o.togglePower(h)
		}
		h.reportHealth(true)
	}
	o.begin("all health checks pass, and no node is drained")
	o.undrain()
}

func (o *serviceOracle) drain(h *host, drained bool) {
	o.begin("n%d is drained: %t", h.i+1, drained)
	o.requestDrain(h, drained, o.now)
}

func (o *serviceOracle) forceElection(h *host) {
	o.disturb()
	o.campaign(h.i, raftmodel.Forced)
}

// restartDaemon stops or kills the daemon of h, and starts another within or after the lease.
func (o *serviceOracle) restartDaemon(h *host) {
	isGraceful := o.rand.IntN(2) == 0
	o.begin("the daemon of n%d restarts (gracefully: %t)", h.i+1, isGraceful)
	o.disturb()
	old := h.process
	if isGraceful {
		h.post(core.Stop{})
		h.stopping = true
	} else {
		h.kill()
	}
	var start func()
	start = func() {
		if old.alive {
			o.after(time.Second, start)
		} else if !o.poweredOff[h.i] {
			h.start()
		}
	}
	o.after(o.randomDuration(0, 2*h.lease), start)
}

// togglePower cuts the power of h, or restores it.
func (o *serviceOracle) togglePower(h *host) {
	o.poweredOff[h.i] = !o.poweredOff[h.i]
	o.begin("n%d is powered off: %t", h.i+1, o.poweredOff[h.i])
	o.disturb()
	if !o.poweredOff[h.i] {
		h.start()
		return
	}
	h.reboot()
	for _, g := range o.groups {
		g.processes[h.i].stop()
	}
}
