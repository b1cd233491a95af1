package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/sim/raftmodel"
)

// This file plays one cell of TestConditions.

const (
	cellPreemptDelay = 8 * time.Second
	// A group must be in the right place promptSettleTime after a condition that the hosts notice within the 5 s
	// of a health check, and slowSettleTime after any other.
	promptSettleTime = 6500 * time.Millisecond
	slowSettleTime   = 20 * time.Second
	// maxEntriesToSettle is far more Raft entries than the moves and retries in that time need.
	maxEntriesToSettle = 100
)

func cellCheck(c fsm.Check) fsm.Check {
	c.TCP = "127.0.0.1:80"
	c.Interval, c.Timeout = 2*time.Second, time.Second
	c.Rise, c.Fall = 1, 2
	return c
}

// env returns the usual installation on virtual machines, with only the features that the cell needs.
func (k conditionCell) env() Env {
	env := FaultFreeEnv(3)
	env.Leases = []time.Duration{3 * time.Second}
	env.Renew = 250 * time.Millisecond
	env.ExactElections = true
	env.SharedWitness = len(k.of) == 2
	env.WitnessBacklog = env.SharedWitness
	env.Document.MaxHold = max(env.Document.MaxHold, sharedWitnessLease)
	web := makeGroup("web", 51, 0)
	addCheck := func(when conditionSet, c fsm.Check) {
		if k.used().has(when) {
			env.Document.Checks = append(env.Document.Checks, cellCheck(c))
			web.Checks = append(web.Checks, c.Name)
		}
	}
	addCheck(checkFails, fsm.Check{Name: "check"})
	addCheck(weightedFails, fsm.Check{Name: "weighted", Weight: -30})
	addCheck(roleFails, fsm.Check{Name: "role", SelectsRole: true})
	addCheck(wontStart, fsm.Check{Name: ownerCheckName("web"), OwnerOnly: true, StartPeriod: 5 * time.Second})
	if k.used().has(trackedDown) {
		web.TrackInterfaces = []fsm.TrackedInterface{{Interface: trackedDevice}}
	}
	if k.used().has(wontStart) {
		argv := serviceParts[:1]
		env.Hooks = &HookEnv{}
		web.Hooks = fsm.Hooks{BeforeActive: argv, Backup: argv, Fault: argv, Timeout: testHookTimeout}
	}
	env.DeliverAdverts = k.layout == vrrpLayout || k.layout == vrrpElsewhere
	if !env.DeliverAdverts {
		web.VRRP = fsm.VRRP{}
	}
	var others []fsm.Group
	switch k.layout {
	case releaseLayout:
		web.WhenAllFail = fsm.AllFailRelease
	case preemptLayout:
		web.Placement = fsm.PlacementPriority
		web.Priority = map[string]uint8{"n1": 120, "n2": 110}
		web.Preempt.Yes = true
		if k.delaysPreempt {
			web.Preempt.Delay = cellPreemptDelay
		}
	case vrrpElsewhere:
		web.VRRP.Interface = secondNIC
	case togetherLayout:
		wan := makeGroup("wan", 0, 1)
		wan.VRRP = fsm.VRRP{}
		wan.Interface = secondNIC
		wan.Together = []string{"web"}
		others = append(others, wan)
	}
	env.Document.Groups = append([]fsm.Group{web}, others...)
	return env
}

// A cellResult is what a run has found.
type cellResult struct {
	wrong   []string
	reports map[election.GroupState]bool // what the members have reported about web, without the times and epochs
}

// A conditionRun plays a cell. Group number g has the VIP number g.
type conditionRun struct {
	*checkedCluster
	cellResult
	cell      conditionCell
	oracle    oracle
	current   []conditionSet        // by member
	changedAt map[int]time.Duration // when the conditions of each member last changed
	last      []int                 // for each group, the member that held it last
}

// play runs the cell: the conditions begin on one host after the other, and then all end.
func (k conditionCell) play(t *testing.T, trace bool) (result cellResult) {
	synctest.Test(t, func(t *testing.T) {
		c := newCheckedCluster(t, k.env(), 1+k.seed)
		*c.unchecked = nil // violations are reported with the name of the cell
		defer c.World.Close()
		c.monitor.tracing, c.monitor.brief = trace, true
		c.step = 250 * time.Millisecond
		c.lan.hasNeighbor, c.secondLAN.hasNeighbor = true, true
		r := &conditionRun{
			checkedCluster: c,
			cellResult:     cellResult{reports: map[election.GroupState]bool{}},
			cell:           k,
			oracle:         oracle{release: k.layout == releaseLayout, needsAddress: k.layout == vrrpLayout},
			current:        make([]conditionSet, len(k.of)),
			changedAt:      map[int]time.Duration{},
			last:           make([]int, len(c.env.Document.Groups)),
		}
		r.setUp()
		r.beginFirstConditions()
		for i := range len(k.of) - 1 {
			if next := (k.first + 1 + i) % len(k.of); k.of[next] != 0 {
				r.setConditions(next, k.of[next])
				r.settle(k.of[next])
			}
		}
		r.repair()
		r.wrong = append(r.wrong, c.monitor.violations...)
		if trace {
			c.logTrace()
		}
		result = r.cellResult
	})
	return result
}

// setUp leaves a healthy cluster in which n1 serves all groups.
func (r *conditionRun) setUp() {
	if m := r.services; m != nil {
		m.passesOwnerCheck = func(s *service) bool { return s.isRunning() && !r.current[s.host.i].has(wontStart) }
		m.behave = func(h *host, run core.RunHook) hookBehavior {
			if run.Hook.IsStart() && h.i < len(r.current) && r.current[h.i].has(wontStart) {
				return hookBehavior{took: 100 * time.Millisecond, result: hookFails}
			}
			return hookBehavior{took: 100 * time.Millisecond}
		}
	}
	r.startCheckers()
	for i := range r.current {
		r.setConditions(i, 0)
	}
	r.run(9 * time.Second)
	if r.cell.standbyLeads {
		r.campaign(1, raftmodel.Forced)
		r.run(3 * time.Second)
	}
	if r.holder(0) != 0 && r.cell.layout != preemptLayout {
		r.move("web", r.hosts[0])
	}
	if !r.runUntil(20*time.Second, func() bool { return r.holder(0) == 0 && r.isHealed() }) {
		r.flag(0, "is not served by n1 before any fault")
	}
}

// runUntil runs until done returns true, and returns false if that takes longer than limit.
func (r *conditionRun) runUntil(limit time.Duration, done func() bool) bool {
	for end := r.now + limit; !done() && r.now < end; {
		r.watch(time.Second, false)
	}
	return done()
}

// beginFirstConditions plays the prelude, and lets the first host's conditions take effect.
func (r *conditionRun) beginFirstConditions() {
	first, conditions := r.cell.first, r.cell.of[r.cell.first]
	switch r.cell.prelude {
	case applyPrelude:
		doc := r.cell.env().Document // shares no memory with the current one
		doc.Checks = append(doc.Checks, cellCheck(fsm.Check{Name: "added"}))
		doc.Groups[0].Checks = append(doc.Groups[0].Checks, "added")
		r.replaceDocument(doc)
		for _, checker := range r.checkers {
			checker.Update(doc)
		}
		r.run(r.step)
	case restartOwner:
		r.restartDaemon(0)
	case restartStandby:
		r.restartDaemon(1)
	case powerCut:
		r.cutPower()
		return
	}
	r.setConditions(first, conditions)
	r.settle(conditions)
}

// restartDaemon restarts the daemon of member i, and returns when that node has a leader again.
func (r *conditionRun) restartDaemon(i int) {
	r.hosts[i].kill()
	r.startDaemon(i)
	r.runUntil(10*time.Second, func() bool { return r.hosts[i].agent.Core().Shared.IsVoterReady(r.hosts[i].clock()) })
}

// startDaemon starts a daemon that has yet to run its health checks.
func (r *conditionRun) startDaemon(i int) {
	h := r.hosts[i]
	h.start()
	r.run(r.step)
	if i < len(r.current) {
		r.setConditions(i, r.current[i])
		r.restartChecker(h)
	}
}

// cutPower reboots all hosts. The first host has its conditions when it returns, and then must not bring a VIP
// up that it would have to release.
func (r *conditionRun) cutPower() {
	first, conditions := r.cell.first, r.cell.of[r.cell.first]
	r.setConditions(first, conditions&drained)
	r.run(r.step)
	for _, h := range r.hosts {
		h.reboot()
	}
	r.run(5 * time.Second)
	r.setConditions(first, conditions)
	added := r.hosts[first].addCount
	for i := range r.hosts {
		r.startDaemon(i)
	}
	r.watch(10*time.Second, false) // any host may be the first to return
	r.settle(conditions)
	if r.oracle.release && conditions.has(serviceFaults&^wontStart) && r.hosts[first].addCount > added {
		r.flag(0, fmt.Sprintf("was brought up on n%d after the power cut", first+1))
	}
}

// setConditions makes s the true state of member i.
func (r *conditionRun) setConditions(i int, s conditionSet) {
	h := r.hosts[i]
	changed := r.current[i] ^ s
	r.current[i] = s
	r.changedAt[i] = r.now
	r.tracef("-- n%d is now: %v", i+1, s)
	for name, c := range map[string]conditionSet{"check": checkFails, "weighted": weightedFails, "role": roleFails} {
		r.set(name, nil, h)
		if s.has(c) {
			r.set(name, failsFast, h)
		}
	}
	h.post(core.LinkChanged{Name: trackedDevice, OK: !s.has(trackedDown)})
	link := clientLinks[len(r.last)-1]
	if changed.has(carrierLost) {
		h.setLinkCarrier(link, !s.has(carrierLost))
	}
	isCut := func(i int) bool { return i < len(r.current) && r.current[i].has(lanLost|carrierLost) }
	blocked := &r.lanOf(link).blocked
	for other := range *blocked {
		(*blocked)[i][other] = isCut(i) || isCut(other)
		(*blocked)[other][i] = isCut(i) || isCut(other)
	}
	h.lostAddress = nil
	if s.has(addressLost) {
		h.lostAddress = []string{link}
	}
	if r.oracle.needsAddress && changed.has(addressLost) {
		h.setAdvertSource(true)
		// The sender of the adverts keeps using a lost address for 10 s.
		r.after(10*time.Second, func() { h.setAdvertSource(!r.current[i].has(addressLost)) })
	}
	if changed.has(drained) {
		r.submitCommand(fsm.Command{Drain: &fsm.Drain{Node: h.node.ID, Drained: s.has(drained)}})
	}
}

// holder returns the member that holds group g, or -1.
func (r *conditionRun) holder(g int) int {
	if h := r.Holder(g); h != nil {
		return h.i
	}
	return -1
}

// seenBy returns the conditions of member i that matter to group g. Groups that are together count as one while
// a host could serve both. Otherwise each counts alone, and mere preferences do not scatter them.
func (r *conditionRun) seenBy(g, i int) conditionSet {
	if len(r.last) == 1 || r.couldServeAll() {
		return r.current[i]
	}
	return r.current[i] & (drained | []conditionSet{serviceFaults, carrierLost | lanLost}[g])
}

// couldServeAll reports whether a member could serve all groups. A drained one can only keep them.
func (r *conditionRun) couldServeAll() bool {
	for i, s := range r.current {
		if s.usefulness() > servesNobody && (!s.has(drained) || slices.Contains(r.last, i)) {
			return true
		}
	}
	return false
}

// flag records what is wrong with group g, once for each kind of fault.
func (r *conditionRun) flag(g int, fault string) {
	prefix := r.env.Document.Groups[g].Name + " " + fault
	if !slices.ContainsFunc(r.wrong, func(w string) bool { return strings.HasPrefix(w, prefix) }) {
		r.wrong = append(r.wrong, fmt.Sprintf("%s (at %v on n%d, with %v)", prefix, r.now, r.holder(g)+1, r.current))
	}
}

// watch runs for d, and returns the number of moves. If judge is set, it judges each of them.
func (r *conditionRun) watch(d time.Duration, judge bool) (moves int) {
	for end := r.now + d; r.now < end; {
		r.run(r.step)
		r.recordReports()
		for g, from := range r.last {
			to := r.holder(g)
			if to < 0 || to == from {
				continue
			}
			if judge && !r.allowsMove(g, from, to) {
				r.flag(g, fmt.Sprintf("moves from n%d to a host that is no better", from+1))
			}
			r.last[g] = to
			moves++
		}
	}
	return moves
}

func (r *conditionRun) recordReports() {
	for _, h := range r.hosts[:len(r.current)] {
		if h.isRunning() {
			report := h.agent.Core().Controller.LastReport(h.node.ID, "web").GroupState
			report.Epoch, report.Since = 0, 0
			r.reports[report] = true
		}
	}
}

// allowsMove reports whether group g may come up on the member to after it was up on the member from.
func (r *conditionRun) allowsMove(g, from, to int) bool {
	for via, s := range r.current { // the group may have passed through a host on which it never came up
		if via != from && via != to && s.has(wontStart) && r.allowsDirectMove(g, from, via) && r.allowsDirectMove(g, via, to) {
			return true
		}
	}
	return r.allowsDirectMove(g, from, to)
}

// allowsDirectMove reports whether group g may move between two members, for its own sake or to follow the other group.
func (r *conditionRun) allowsDirectMove(g, from, to int) bool {
	target := func(g int) conditionSet { return r.seenBy(g, to) &^ r.unnoticed(to) }
	isFailback := r.cell.layout == preemptLayout && to < from
	hasReason := func(g int) bool { return r.oracle.allowsMove(r.seenBy(g, from), target(g), isFailback) }
	if len(r.last) == 1 || hasReason(g) {
		return hasReason(g)
	}
	losesNothing := target(g).usefulness() >= r.seenBy(g, from).usefulness()
	return losesNothing && (hasReason(1-g) || r.last[1-g] == to)
}

// unnoticed returns the conditions that member i cannot know about yet. Nobody can foresee a failed start.
func (r *conditionRun) unnoticed(i int) conditionSet {
	if r.now-r.changedAt[i] < promptSettleTime {
		return wontStart | lanLost | addressLost
	}
	return wontStart
}

// settle lets the conditions that have just begun take effect, and judges where the groups are.
func (r *conditionRun) settle(begun conditionSet) {
	retries := r.cell.used().has(wontStart) // each attempt to start the service interrupts the VIP
	index := r.newestState().Index
	r.watch(promptSettleTime, true)
	if !retries && !begun.has(lanLost|addressLost) && !r.cell.delaysPreempt {
		r.judgePlaces()
	}
	r.watch(slowSettleTime-promptSettleTime-4*time.Second, true)
	if r.watch(4*time.Second, true) > 0 && !retries && r.watch(time.Minute, true) > len(r.last) {
		r.flag(0, "keeps moving")
	}
	if entries := r.newestState().Index - index; entries > maxEntriesToSettle {
		r.flag(0, "is reassigned faster than it can come up")
	}
	for end := r.now + 10*time.Second; retries && r.holder(0) < 0 && r.now < end; {
		r.watch(time.Second, true)
	}
	r.judgePlaces()
}

// judgePlaces judges where the groups are now.
func (r *conditionRun) judgePlaces() {
	for g := range r.last {
		holder := r.holder(g)
		for i := range r.current {
			other := r.seenBy(g, i)
			if holder < 0 && !other.has(drained|roleFails) && r.oracle.canHold(other) {
				r.flag(g, "is down")
			}
			if holder >= 0 && i != holder {
				own := r.seenBy(g, holder)
				if len(r.last) == 2 && !r.couldServeAll() {
					own &^= drained // a drain must not split the groups
				}
				if fault := r.oracle.judgePlace(own, other); fault != "" {
					r.flag(g, fault)
				}
			}
		}
	}
	if len(r.last) == 2 && min(r.holder(0), r.holder(1)) >= 0 && r.holder(0) != r.holder(1) && r.couldServeAll() {
		r.flag(0, "is split from wan")
	}
}

// repair ends all conditions, after which the cluster must heal without many moves.
func (r *conditionRun) repair() {
	for i := range r.current {
		r.setConditions(i, 0)
	}
	moves := r.watch(4*time.Second, false)
	for end := r.now + 3*time.Minute; !r.isHealed() && r.now < end; {
		moves += r.watch(time.Second, false)
	}
	if !r.isHealed() {
		r.flag(0, "does not recover")
	} else if moves > (r.cell.count()+1)*len(r.last) { // the hosts notice the repairs one by one
		r.flag(0, "keeps moving after the repair")
	}
}

// isHealed reports whether all groups are served together by the right host, and no node reports a fault.
func (r *conditionRun) isHealed() bool {
	// A host on which the service has failed does not preempt; see docs/health-checks.md.
	failsBack := r.cell.layout == preemptLayout && !r.cell.of[0].has(wontStart)
	for g := range r.last {
		if i := r.holder(g); i < 0 || i != r.holder(0) || failsBack && i != 0 {
			return false
		}
	}
	for _, h := range r.hosts[:len(r.current)] {
		for _, v := range h.agent.Core().Status(h.clock()).VIPs {
			if v.Failing || v.State != "active" && v.State != "backup" || len(v.FailingWeighted) > 0 {
				return false
			}
		}
	}
	return true
}
