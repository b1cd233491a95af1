package sim

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vrrpcompat"
)

// This file checks the properties of hooks that concern a single host.

// A hookCase is a situation that puts one of the properties to the test.
type hookCase int

const (
	caseStart hookCase = iota
	caseLeftDuringHook
	caseStopAfterLeaving
	caseStopAfterCrash
	caseAdoption
	caseVIPAfterHook
	caseExitAfterHook
	caseAbruptExit
	caseRerun
	caseOwnerCheck
	caseBackupHeldOff
	caseLongTakeover
	caseAwaitedStop
	caseAwaitedStopInChain
	caseExcusedOverlap
	caseFailureRepaired
	caseOutcome  // followed by one case for each further fsm.StopOutcome
	numHookCases = caseOutcome + hookCase(fsm.StopNodeLost)
)

func (c hookCase) String() string {
	if c >= caseOutcome {
		return "events with the stop outcome " + fsm.StopOutcome(c-caseOutcome+1).String()
	}
	return [...]string{
		caseStart:              "start hooks",
		caseLeftDuringHook:     "groups that left while a hook was running",
		caseStopAfterLeaving:   "stop hooks for a service that the same daemon had started",
		caseStopAfterCrash:     "stop hooks for a service that had outlived its daemon",
		caseAdoption:           "services that a restarted daemon adopted with their VIPs",
		caseVIPAfterHook:       "VIPs that came up after a before_active hook",
		caseExitAfterHook:      "graceful exits that had waited for a hook",
		caseAbruptExit:         "abrupt exits that ran a hook",
		caseRerun:              "reruns and retries",
		caseOwnerCheck:         "starts of an owner-only health check",
		caseBackupHeldOff:      "takeovers that outlasted the timeout of an external VRRP backup",
		caseLongTakeover:       "takeovers that outlasted the leader's timeout",
		caseAwaitedStop:        "takeovers that waited for a stop hook on a reachable node",
		caseAwaitedStopInChain: "such takeovers in which that node was not the previous owner",
		caseExcusedOverlap:     "overlaps with an excuse, such as a failed hook or an unreachable node",
		caseFailureRepaired:    "recorded failures that an operator's rerun had to repair",
	}[c]
}

// A hookCoverage counts how often each case has occurred.
type hookCoverage [numHookCases]int

// definition returns the group as the running daemon knows it, and the indexes of its VIPs.
func (s *service) definition() (def *fsm.Group, vips []int) {
	groups := s.host.knownState().Document.Groups
	i := slices.IndexFunc(groups, func(g fsm.Group) bool { return g.Name == s.group })
	if i < 0 {
		return nil, nil
	}
	for _, prefix := range groups[i].Addresses {
		vips = append(vips, slices.Index(Addresses[:], prefix))
	}
	return &groups[i], vips
}

// hasBeforeActive reports whether the running daemon knows of a before_active hook for the group.
func (s *service) hasBeforeActive() bool {
	def, _ := s.definition()
	return def != nil && s.host.knownState().Document.HasBeforeActive(def)
}

// hasLease reports whether the running daemon had the group's lease when it last read its clock for
// a step. No daemon can do better, because it may be frozen between that reading and any effect.
func (m *hookModel) hasLease(s *service) bool {
	now := s.host.agent.Core().Shared.Now
	_, vips := s.definition()
	return slices.ContainsFunc(vips, func(a int) bool { return now < m.deadlines[s.host.i][a] })
}

// serviceBehind returns the service behind VIP a on h, or nil if the daemon knows of none.
func (m *hookModel) serviceBehind(h *host, a int) *service {
	if m == nil || h.agent == nil {
		return nil
	}
	for _, g := range h.knownState().Document.Groups {
		if slices.Contains(g.Addresses, Addresses[a]) {
			return m.service(h, g.Name)
		}
	}
	return nil
}

// onDeadline is called when a daemon is about to write a deadline to the fence, or to delete one.
func (m *hookModel) onDeadline(h *host, addr netip.Addr, until election.Instant) {
	if m == nil {
		return
	}
	a := m.w.addrIndex(addr)
	s := m.serviceBehind(h, a)
	if s != nil && until != 0 && !m.hasLease(s) {
		epoch := h.knownState().Assignments[s.group].Epoch
		s.tenure = tenure{since: m.w.now, epoch: epoch, mayServe: s.daemon.unowned}
		s.updateMayServe()
	}
	m.deadlines[h.i][a] = until
	if s != nil && s.tenure.isUp && !m.hasLease(s) {
		s.tenure.isUp = false
		m.record(s, "VIP down")
	}
}

// updateMayServe allows the VIPs for the rest of the tenure if every before_active hook that the
// daemon knows of has succeeded in it.
func (s *service) updateMayServe() {
	if s.host.agent == nil {
		return
	}
	if def, _ := s.definition(); def != nil {
		own := s.tenure.prepared[0] || len(def.Hooks.BeforeActive) == 0
		clusterWide := s.tenure.prepared[1] || len(s.host.knownState().Document.Hooks.BeforeActive) == 0
		s.tenure.mayServe = s.tenure.mayServe || own && clusterWide
	}
}

// checkVIP checks that VIP a is up on h only after the before_active hook has succeeded there. It
// must be called after every change that may bring the VIP up.
func (m *hookModel) checkVIP(h *host, a int) {
	s := m.serviceBehind(h, a)
	if s == nil || s.tenure.isUp || !h.holds(a) || !m.hasLease(s) {
		return
	}
	s.tenure.isUp = true
	s.daemon.startFailed = false
	s.daemon.unowned = false
	m.record(s, "VIP up")
	s.updateMayServe()
	if !s.tenure.mayServe {
		m.w.violatef("%v: the VIP is up, want it down until before_active has succeeded under this lease", s)
	}
	if s.hasBeforeActive() {
		m.coverage[caseVIPAfterHook]++
		m.countLongTakeover(s)
	}
}

// checkRequest checks that the daemon may run a program.
func (m *hookModel) checkRequest(s *service, run core.RunHook) {
	if s.isBusy() && !s.host.aborting {
		m.w.violatef("%v: %s begins while %s is running, want one program at a time",
			s, run.Hook, s.daemon.programs[0].Hook)
	}
	if run.Previous == run.Hook {
		m.coverage[caseRerun]++
	}
	switch {
	case run.Hook.IsStart():
		m.checkStart(s, run)
	case s.needsStop() && s.daemon.hasRun():
		m.coverage[caseStopAfterLeaving]++
	case s.isRunning() && !s.daemon.hasRun():
		m.coverage[caseStopAfterCrash]++
	}
}

// checkStart checks that a start hook begins only on the host that has the group, and only after
// the stop hook if the group has been away.
func (m *hookModel) checkStart(s *service, run core.RunHook) {
	m.coverage[caseStart]++
	outlivedDaemon := s.needsStop() && !s.daemon.hasRun()
	switch owner := s.host.knownState().Assignments[s.group].Owner; {
	case owner != s.host.node.ID:
		m.w.violatef("%v: %s begins although the group has another owner, want no start hook", s, run.Hook)
	case !m.hasLease(s):
		m.w.violatef("%v: %s begins without a valid lease, want no start hook", s, run.Hook)
	case s.daemon.leftAt != 0, outlivedDaemon && run.Hook == core.HookBeforeActive:
		m.w.violatef("%v: %s begins after the group was away, want a stop hook first", s, run.Hook)
	case run.Hook == core.HookActive && !s.tenure.mayServe:
		m.w.violatef("%v: active begins, want before_active to succeed first", s)
	case outlivedDaemon:
		m.coverage[caseAdoption]++
	}
	if run.Hook == core.HookBeforeActive && !s.needsStop() { // the first of its programs
		m.checkTakeover(s)
	}
}

// checkOwnerCheckStart checks that an owner-only health check tests no service in transition.
func (m *hookModel) checkOwnerCheckStart(s *service) {
	m.coverage[caseOwnerCheck]++
	def, _ := s.definition()
	hasStartHook := len(def.Hooks.Active) > 0 || s.hasBeforeActive()
	if s.isBusy() || hasStartHook && !s.needsStop() {
		m.w.violatef("%v: the owner-only health check starts, want it to wait until the start hooks have finished", s)
	}
}

// afterIteration checks the services of a daemon whose loop has run.
func (m *hookModel) afterIteration(h *host) {
	if m == nil {
		return
	}
	for _, s := range m.services[h.i] {
		if !s.hasBeforeActive() {
			s.unreportedAt = m.w.now
		}
		s.updateMayServe()
		m.dropClusterWidePart(s)
		m.checkStopFollows(s)
		m.checkBackupIsHeldOff(s)
	}
}

// checkStopFollows checks that the stop hook begins promptly once the group has left and the
// running program has ended. A daemon that has just started may first have to wait for the cluster,
// so unsettledReason covers the services that it has inherited.
func (m *hookModel) checkStopFollows(s *service) {
	d := &s.daemon
	hasLeft := d.leftAt == 0 && s.needsStop() && !m.hasLease(s)
	if hasLeft && s.mayRunUnowned() { // also for a service that the daemon has inherited
		d.unowned = true
	} else if hasLeft && d.hasRun() {
		d.leftAt = m.w.now
		if s.isBusy() {
			m.coverage[caseLeftDuringHook]++
		}
	}
	if d.leftAt != 0 && !s.isBusy() && m.w.now-max(d.leftAt, d.idleAt, s.host.thawedAt) > s.host.lease {
		m.w.violatef("%v: the group has left, and no stop hook has begun for a whole lease, want one at once", s)
	}
}

// mayRunUnowned reports whether the service may keep running although its host has no lease: it may be
// in a long recovery, and when_all_fail: release has left the group without another owner.
func (s *service) mayRunUnowned() bool {
	def, _ := s.definition()
	if def == nil || def.WhenAllFail != fsm.AllFailRelease || !s.daemon.neverPassed && !s.daemon.unowned {
		return false
	}
	owner := s.host.knownState().Assignments[s.group].Owner
	return owner.IsZero() || owner == s.host.node.ID
}

// endUnowned is called when a stop hook begins. The service then needs a new start before its VIPs.
func (s *service) endUnowned() {
	if s.daemon.unowned {
		s.daemon.unowned = false
		s.tenure.mayServe = false
		s.updateMayServe()
	}
}

// checkExit checks that a daemon leaves no hook unfinished, and no service that it has started
// without a stop hook.
func (m *hookModel) checkExit(p *process) {
	ranHook := false
	for _, s := range m.services[p.i] {
		ranHook = ranHook || s.daemon.delayedExit
		if p.aborting && s.isBusy() { // the daemon has run out of time
			continue
		}
		if s.isBusy() || s.daemon.hasRun() && s.needsStop() {
			m.w.violatef("%v: the daemon exits, want it to wait until the stop hook has finished", s)
		}
	}
	switch {
	case ranHook && p.aborting:
		m.coverage[caseAbruptExit]++
	case ranHook:
		m.coverage[caseExitAfterHook]++
	}
}

// A vrrpBackup is a router outside the cluster with the default priority. It only listens, and
// keeps track of when it would have become active (RFC 9568, section 6.4.2).
type vrrpBackup struct {
	activeAt  time.Duration // when its timer expires; zero before the first advert
	takeovers int           // how often the timer had expired when an advert arrived
}

// backupTimeout returns how long a vrrpBackup waits after an advert with the given priority.
func backupTimeout(v fsm.VRRP) time.Duration {
	skew := v.Interval * (256 - 100) / 256
	if vrrpcompat.Priority(v.Priority) == vrrpcompat.PriorityRelease {
		return skew
	}
	return 3*v.Interval + skew
}

// onAdvert is called for each advert that reaches the LAN.
func (m *hookModel) onAdvert(v fsm.VRRP) {
	if m == nil {
		return
	}
	b := m.backups[v.ID]
	if b == nil {
		b = &vrrpBackup{}
		m.backups[v.ID] = b
	}
	if b.activeAt != 0 && b.activeAt < m.w.now {
		b.takeovers++
	}
	b.activeAt = m.w.now + backupTimeout(v)
}

// checkBackupIsHeldOff checks that a healthy host that waits for a hook keeps an external VRRP
// backup from becoming active. A slow worker may delay an advert for longer than the backup waits.
// A host that retries a failed hook leaves the VIPs to the backup.
func (m *hookModel) checkBackupIsHeldOff(s *service) {
	if s.tenure.mayServe || s.daemon.startFailed || m.hasSlowWorkers || !m.hasLease(s) {
		return
	}
	def, _ := s.definition()
	if def.VRRP.ID == 0 {
		return
	}
	healthyFor := m.w.now - max(s.tenure.since, s.host.thawedAt)
	if b := m.backups[def.VRRP.ID]; healthyFor > 2*def.VRRP.Interval && (b == nil || b.activeAt < m.w.now) {
		m.w.violatef("%v: an external VRRP backup becomes active while the owner waits for a hook, want adverts", s)
	}
}

// unsettledReason describes how the services differ from their desired state, in which each runs on
// the host with its VIPs and nowhere else, and no failure is on record. It returns the empty string
// if they have settled. Every VIP must have a holder.
func (m *hookModel) unsettledReason(st *fsm.State) string {
	if m == nil {
		return ""
	}
	for _, h := range m.w.hosts {
		if !h.isRunning() || h.agent.Core().Shared.Stopping {
			return fmt.Sprintf("the daemon on n%d is stopping or down", h.i+1)
		}
	}
	for _, g := range st.Document.Groups {
		if failure, failures := st.HookFailure(g.Name), st.StopHookFailures(g.Name); failure != "" || failures != nil {
			return fmt.Sprintf("group %s has hook failures on record: %q, %v", g.Name, failure, failures)
		}
		holder := m.w.Holder(m.w.addrIndex(g.Addrs()[0]))
		for _, h := range m.w.hosts {
			s := m.service(h, g.Name)
			// A removed node that restarts never learns the configuration again.
			_, removed := st.Retired[h.node.ID]
			if removed && !h.agent.Core().Shared.Voter.CaughtUp() {
				continue
			}
			if s.isBusy() || s.isRunning() != (h == holder) {
				return fmt.Sprintf("%v: service running = %v, hook running = %v; want only the service on n%d",
					s, s.isRunning(), s.isBusy(), holder.i+1)
			}
		}
	}
	return ""
}
