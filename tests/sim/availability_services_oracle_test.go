package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/cli/timing"
	"github.com/quorate/quorate/internal/config"
)

// A serviceOracle judges a cluster by the true state of its services, while the faults continue. It
// checks properties 5 to 8 of docs/maintainers/availability.md. It needs no checkedCluster, whose
// lockstep is too expensive for the minutes that a backoff takes.
type serviceOracle struct {
	*World
	rand       *rand.Rand
	groups     []*watchedService
	together   []*watchedService // the first group, and those that are together with it
	poweredOff [maxHosts]bool
	began      time.Duration // when the current state began
	// Until quietAt, an owner may lose its lease, or a node may be tried regardless of its backoff,
	// because a daemon, the leader or the quorum has come or gone.
	quietAt time.Duration
	// splitFor is how long the groups that are together have avoidably been apart in the current state.
	splitFor time.Duration
	// isOverdue means that a bound was exceeded at the last step.
	isOverdue bool

	progress raftProgress // at the last step
	// When disturb was last called, and when a service was last retried.
	disturbedAt, retriedAt time.Duration
	// The first and the last election or log entry since the cluster has settled.
	firstActivityAt, lastActivityAt time.Duration
}

// A watchedService is a group, the true state of its service, and what the oracle has observed.
type watchedService struct {
	fsm.Group
	addr      int // an index into Addresses
	processes [maxHosts]serviceProcess

	// The latest assignment, the last node that the group was assigned to, and when that node changed.
	epoch     uint64
	lastOwner fsm.InstanceID
	movedAt   time.Duration

	holder    *host         // at the last step, or nil
	workedFor time.Duration // how long the service has worked behind the VIP on holder
	downFor   time.Duration // the avoidable downtime in the current state
	// When the first failure occurred, and the first since the service was last stable. Zero if none has.
	failedAt, unstableAt time.Duration
	// The time from unstableAt to the last failure that may lengthen the delay beyond a minute, and its
	// value when the current state began.
	escalation, escalationAtBegin time.Duration

	hasCrashed          bool
	crashedWhenStable   bool  // the current state began with the crash of a stable service
	stoppedWithoutCause *host // has stopped the service, and must not be the next to serve the group
}

func (g *watchedService) hasStartHook() bool {
	return len(g.Hooks.BeforeActive) > 0 || len(g.Hooks.Active) > 0
}

func (g *watchedService) hasOwnerCheck() bool {
	return slices.Contains(g.Checks, ownerCheckName(g.Name))
}

func (g *watchedService) wouldStart(h *host) bool { return g.processes[h.i].fault == noServiceFault }

func (g *watchedService) hasFault() bool {
	return slices.ContainsFunc(g.processes[:], func(p serviceProcess) bool { return p.fault != noServiceFault })
}

func (g *watchedService) failsOrdinaryCheck(h *host) bool {
	return h.checkFails && slices.Contains(g.Checks, serviceCheck)
}

func newServiceOracle(s serviceSetup, r *rand.Rand, seed uint64, trace bool) *serviceOracle {
	o := &serviceOracle{World: New(s.env(), seed), rand: r}
	o.monitor.tracing = trace
	o.monitor.brief = true
	if s.witness {
		o.hosts[s.hosts-1].node.Role = fsm.Witness
	}
	o.tracef("SETUP %d hosts; witness %t; lease %v", s.hosts, s.witness, s.lease)
	for i, def := range s.doc.Groups {
		g := &watchedService{Group: def, addr: availabilityGroups[i].addr}
		o.groups = append(o.groups, g)
		if i == 0 || def.Together != nil {
			o.together = append(o.together, g)
		}
		o.tracef("SETUP %s: before_active %v, active %v, checks %v, when_all_fail %v, together %v, priority %v, preempt %t",
			g.Name, g.Hooks.BeforeActive, g.Hooks.Active, g.Checks, g.WhenAllFail, g.Together, g.Priority, g.Preempt.Yes)
	}
	o.services.behave = o.runHook
	o.services.passesOwnerCheck = func(s *service) bool { return o.works(o.group(s.group), s.host) }
	o.disturb()
	return o
}

const (
	// serviceStep is the interval at which the oracle looks at the services.
	serviceStep = 100 * time.Millisecond
	// ownerCheckDetection is enough for an owner-only health check to report a change.
	ownerCheckDetection = 1500 * time.Millisecond

	// crashRetryDelay is the delay after the crash of a stable service, and the shortest of all.
	crashRetryDelay = 5 * time.Second
	// maxStartRetryDelay is the longest delay unless the failures escalate.
	maxStartRetryDelay = time.Minute
	maxRetryDelay      = time.Hour
	// stableUptime is how long a service must work until all nodes regard earlier failures as obsolete.
	// A standby cannot see when the service began to work, and allows for the slowest start.
	stableUptime = time.Minute + serviceHookTimeout + ownerStartPeriod + 2*ownerCheckDetection
)

// retryLimit returns how long the cluster may need to reach a host on which the service starts, after
// failures that can lengthen the delay have lasted for failingFor. The delay only doubles, so it is at
// most twice as long as that.
func (o *serviceOracle) retryLimit(failingFor time.Duration) time.Duration {
	delay := min(max(maxStartRetryDelay, 2*failingFor), maxRetryDelay)
	return o.failoverTime() + ownerCheckDetection + delay + time.Duration(len(o.members()))*o.attemptTime()
}

// attemptTime returns the longest time from a move until the nodes know that the service has failed
// there.
func (o *serviceOracle) attemptTime() time.Duration {
	return o.startTime() + serviceHookTimeout + max(ownerStartPeriod, maxCrashLoopUptime) + ownerCheckDetection
}

// downtimeLimit returns the longest avoidable downtime of a service in the current state.
func (o *serviceOracle) downtimeLimit(g *watchedService) time.Duration {
	if g.crashedWhenStable && o.quietAt <= o.began && !slices.ContainsFunc(o.groups, (*watchedService).hasFault) {
		return ownerCheckDetection + crashRetryDelay + o.startTime()
	}
	return o.retryLimit(g.escalationAtBegin)
}

// startTime returns the longest time for a move or a restart in place whose hooks succeed.
func (o *serviceOracle) startTime() time.Duration {
	return config.WorstFailover(o.env.Leases[0], election.GraceWithBPFFence) + 2*maxServiceHookTime + maxWarmUp
}

func (o *serviceOracle) failoverTime() time.Duration {
	return timing.CompoundFailover(o.env.Leases[0], election.GraceWithBPFFence)
}

// begin starts a new state.
func (o *serviceOracle) begin(format string, args ...any) {
	o.tracef("FAULT "+format, args...)
	o.began = o.now
	o.splitFor = 0
	for _, g := range o.groups {
		g.downFor = 0
		g.escalationAtBegin = g.escalation
		g.crashedWhenStable = false
		for i := range g.processes {
			g.processes[i].failedAttempts = 0
		}
	}
}

// disturb records that a daemon, the leader or the quorum has come or gone.
func (o *serviceOracle) disturb() {
	o.disturbedAt = o.now
	o.quietAt = o.now + o.failoverTime()
	for _, g := range o.groups {
		g.stoppedWithoutCause = nil
	}
}

// pass lets the current state last for d, and then for as long as a bound is exceeded.
func (o *serviceOracle) pass(d time.Duration) {
	for end := o.now + d; (o.now < end || o.isOverdue) && !o.hasFailed(); {
		o.step()
	}
}

// judge lets the current state last until nothing avoidable has been wrong for watchTime.
func (o *serviceOracle) judge() {
	for goodSince := o.now; o.now-goodSince < watchTime && !o.hasFailed(); {
		if isGood := o.step(); !isGood {
			goodSince = o.now
		}
	}
}

// step advances the world, and reports whether everything is as good as the faults allow.
func (o *serviceOracle) step() bool {
	o.Run(serviceStep)
	o.isOverdue = false
	isRestarting := func(h *host) bool { return !o.poweredOff[h.i] && !isUp(h) }
	isGood := !slices.ContainsFunc(o.hosts, isRestarting) || !o.hasQuorum()
	if !isGood || !o.hasQuorum() {
		o.disturb()
	}
	for _, g := range o.groups {
		o.trackMoves(g)
		o.trackHolder(g)
		o.checkRestartInPlace(g)
		isServed := o.checkService(g)
		isGood = isGood && isServed
	}
	o.checkIdle()
	if o.isRestless() {
		o.isOverdue = true
		isGood = false
	}
	isTogether := o.checkTogether()
	return isGood && isTogether
}

func (o *serviceOracle) trackHolder(g *watchedService) {
	holder := o.Holder(g.addr)
	works := holder != nil && o.works(g, holder) && o.pingVIP(device, g.addr)
	if holder != g.holder || !works {
		g.workedFor = 0
	}
	g.holder = holder
	if works {
		g.workedFor += serviceStep
	}
	if g.workedFor == serviceStep {
		o.tracef("SERVICE n%d %s works behind the VIP", holder.i+1, g.Name)
	}
	if g.workedFor >= stableUptime {
		g.unstableAt = 0
		g.escalation = 0
	}
}

// overduef records that a bound is exceeded. That is a miss at first, and a violation if it lasts.
func (o *serviceOracle) overduef(excess time.Duration, format string, args ...any) {
	o.isOverdue = true
	if excess > healTime {
		o.lastingf(format, args...)
	} else {
		o.missf(format, args...)
	}
}

// checkService checks property 5, and reports whether the service works or cannot. A service that is
// about to crash again does not count as working.
func (o *serviceOracle) checkService(g *watchedService) bool {
	if g.workedFor > 0 && (!g.hasStartHook() || g.processes[g.holder.i].diesAt == never) {
		return true
	}
	h := o.hostFor(g)
	if h == nil || !g.hasStartHook() && g.hasOwnerCheck() {
		return true
	}
	g.downFor += serviceStep
	if limit := o.downtimeLimit(g); g.downFor > limit {
		o.overduef(g.downFor-limit,
			"group %s: no service has worked behind the VIP for %v since %v, want it started, for example on n%d",
			g.Name, limit, o.began, h.i+1)
	}
	return false
}

// checkTogether checks property 6, and reports whether the groups are on one host or cannot be.
func (o *serviceOracle) checkTogether() bool {
	isApart := func(g *watchedService) bool { return g.holder != o.together[0].holder }
	h := o.hostFor(o.together...)
	if h == nil || !slices.ContainsFunc(o.together, isApart) {
		return true
	}
	o.splitFor += serviceStep
	var limit time.Duration
	var where []string
	for _, g := range o.together {
		limit = max(limit, o.retryLimit(o.began-cmp.Or(g.failedAt, o.began)))
	}
	if o.splitFor <= limit {
		return false
	}
	for _, g := range o.together {
		if g.holder != nil {
			where = append(where, fmt.Sprintf("%s on n%d", g.Name, g.holder.i+1))
		}
	}
	o.overduef(o.splitFor-limit,
		"groups that are together have been apart for %v since %v (%q), want them on one host, such as n%d",
		limit, o.began, where, h.i+1)
	return false
}

// trackStop is called when a stop hook begins. An owner has cause to stop a service and start it
// again only if the service has failed, or if when_all_fail takes the VIP down.
func (o *serviceOracle) trackStop(g *watchedService, h *host) {
	mayLookFailed := g.hasOwnerCheck() && (!o.works(g, h) || g.workedFor < 2*ownerCheckDetection)
	mayRestart := g.hasStartHook() && mayLookFailed
	mayRelease := g.WhenAllFail == fsm.AllFailRelease && (mayLookFailed || g.failsOrdinaryCheck(h))
	justMoved := o.now-g.movedAt <= serviceHookTimeout // the stop hook may have waited for another hook
	if h == g.holder && o.now >= o.quietAt && !justMoved && !mayRestart && !mayRelease {
		g.stoppedWithoutCause = h
		g.holder = nil
	}
}

// trackMoves updates movedAt from the log, because a group can move away and back within one step.
func (o *serviceOracle) trackMoves(g *watchedService) {
	st := o.newestState()
	epoch := st.Assignments[g.Name].Epoch
	if epoch == g.epoch {
		return
	}
	for _, e := range st.Events {
		isNew := e.Kind == fsm.EventOwnerChanged && e.Group == g.Name && e.Index > g.epoch
		if isNew && !e.To.IsZero() && e.To != g.lastOwner {
			g.lastOwner = e.To
			g.movedAt = o.now
			g.stoppedWithoutCause = nil
		}
	}
	g.epoch = epoch
	o.trackRetry(g)
}

// checkRestartInPlace checks half of property 7: only a failed service is restarted in place.
func (o *serviceOracle) checkRestartInPlace(g *watchedService) {
	if h := g.stoppedWithoutCause; h != nil && h == g.holder {
		o.violatef("group %s: n%d has restarted in place, want that only for a failed service with a start hook",
			g.Name, h.i+1)
	}
}

// trackFailure records a failure. It escalates if it may lengthen the delay beyond a minute.
func (g *watchedService) trackFailure(now time.Duration, escalates bool) {
	now = max(now, 1) // zero means none
	g.failedAt = cmp.Or(g.failedAt, now)
	g.unstableAt = cmp.Or(g.unstableAt, now)
	if escalates {
		g.escalation = now - g.unstableAt
	}
}

// trackFailedAttempt is called when a start hook begins on a host with a fault. It checks the other
// half of property 7: attempts become rarer.
func (o *serviceOracle) trackFailedAttempt(g *watchedService, h *host) {
	p := &g.processes[h.i]
	failsBeforeActive := len(g.Hooks.BeforeActive) > 0 && (p.fault == startFails || p.fault == startHangs)
	mayInterrupt := slices.ContainsFunc(o.members(), g.failsOrdinaryCheck)
	g.trackFailure(o.now, !failsBeforeActive || mayInterrupt)
	if gap := o.now - p.attemptedAt; p.failedAttempts > 0 && o.now >= o.quietAt && gap < crashRetryDelay {
		o.violatef("group %s: n%d starts the service %v after an attempt that failed, want at least %v",
			g.Name, h.i+1, gap, crashRetryDelay)
	}
	p.attemptedAt = o.now
	p.failedAttempts++
	// Four doublings lead from the shortest delay to a minute.
	if limit := 5 + int((o.now-o.began)/maxStartRetryDelay); p.failedAttempts > limit {
		o.violatef("group %s: n%d has made %d failed attempts in %v, want at most %d",
			g.Name, h.i+1, p.failedAttempts, o.now-o.began, limit)
	}
}

// hostFor returns a host that is eligible for all the groups and on which their services would
// start, or nil.
func (o *serviceOracle) hostFor(groups ...*watchedService) *host {
	if !o.hasQuorum() {
		return nil
	}
	for _, h := range o.members() {
		isUnsuitable := func(g *watchedService) bool {
			priority, hasPriority := g.Priority[h.node.Name]
			return hasPriority && priority == 0 || g.failsOrdinaryCheck(h) || !g.wouldStart(h)
		}
		if isUp(h) && !o.newestState().Drained[h.node.ID] && !slices.ContainsFunc(groups, isUnsuitable) {
			return h
		}
	}
	return nil
}

func isUp(h *host) bool { return h.isRunning() && !h.stopping }

func (o *serviceOracle) hasQuorum() bool {
	up := 0
	for _, h := range o.hosts {
		if isUp(h) {
			up++
		}
	}
	return up > len(o.hosts)/2
}

func (o *serviceOracle) group(name string) *watchedService {
	return o.groups[slices.IndexFunc(o.groups, func(g *watchedService) bool { return g.Name == name })]
}
