package sim

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// This file checks the properties of a takeover with a before_active hook that concern several
// hosts.

// A takeoverLog holds the facts against which takeovers and their events are checked.
type takeoverLog struct {
	paths      [maxHosts][maxHosts]renewalPath // indexed [from][to]
	assignedAt map[assignmentKey]time.Duration // when any host first applied the assignment
	facts      map[assignmentKey]*takeoverFacts
}

func newTakeoverLog() takeoverLog {
	return takeoverLog{assignedAt: map[assignmentKey]time.Duration{}, facts: map[assignmentKey]*takeoverFacts{}}
}

type assignmentKey struct {
	group string
	epoch uint64
}

// takeoverFacts says which stop outcomes were true when before_active began under an assignment.
type takeoverFacts struct {
	isTrue  [fsm.StopNodeLost + 1]bool
	checked bool // against the event, which later attempts do not change
}

// A renewalPath tracks whether the renewals of one host arrive at another without interruption.
type renewalPath struct {
	newest      election.Timestamp
	lease       time.Duration // as stated in the newest renewal
	arrivedAt   time.Duration
	steadySince time.Duration
}

// maxGap returns the longest time until the next renewal for which the sender certainly remains
// reachable. The rest of the lease allows for a receiver that is starved of CPU.
func (p *renewalPath) maxGap() time.Duration { return p.lease * 6 / 10 }

// onDatagram is called when a datagram arrives.
func (m *hookModel) onDatagram(from, to *host, msg any) {
	r, isRenewal := msg.(election.Renewal)
	if m == nil || !isRenewal || !to.isRunning() {
		return
	}
	p := &m.takeovers.paths[from.i][to.i]
	if r.Stamp.Boot == p.newest.Boot && r.Stamp.At <= p.newest.At {
		return
	}
	age := from.clock().Sub(r.Stamp.At)
	if max(m.w.now-p.arrivedAt, age) > p.maxGap() || r.Stamp.Boot != p.newest.Boot {
		p.steadySince = m.w.now
	}
	p.newest = r.Stamp
	p.lease = r.Lease
	p.arrivedAt = m.w.now
}

// inContact reports whether a and b have received each other's renewals without interruption since
// the given time.
func (m *hookModel) inContact(a, b *host, since time.Duration) bool {
	isSteady := func(from, to *host) bool {
		p := m.takeovers.paths[from.i][to.i]
		return p.steadySince <= since && m.w.now-p.arrivedAt <= p.maxGap()
	}
	return a == b || isSteady(a, b) && isSteady(b, a)
}

// stayedReachable reports whether other has been a member, and in contact with the running host h
// and with a majority of h's voters, since the given time.
func (m *hookModel) stayedReachable(other, h *host, since time.Duration) bool {
	if _, isMember := h.knownState().Nodes[other.node.ID]; !isMember || !m.inContact(other, h, since) {
		return false
	}
	voters := h.agent.Core().Shared.VoterLog.Last
	isCutOff := func(id fsm.InstanceID) bool { return !m.inContact(other, m.w.hostByID(id), since) }
	if m.startedAt[other.i] > since && slices.ContainsFunc(voters.Voters, isCutOff) {
		// The first report of a new process lists the first majority from which the process has
		// received. That majority may include a voter that does not receive from the process.
		return false
	}
	return voters.MajorityMatches(func(id fsm.InstanceID) bool {
		return !isCutOff(id) && m.inContact(m.w.hostByID(id), h, since)
	})
}

// detectionTime returns for how long an interruption can affect what the nodes believe.
func (m *hookModel) detectionTime() time.Duration { return 2 * slices.Max(m.w.env.Leases) }

// hadStopResult reports whether a stop hook with the result has been the last hook of a part of the
// service at any moment since the given time.
func (s *service) hadStopResult(result hookResult, since time.Duration) bool {
	endedAt := s.stopResultAt[result]
	return endedAt != 0 && endedAt >= since || s.parts[0].stopResult == result || s.parts[1].stopResult == result
}

// checkTakeover is called when the before_active hook of s begins. It checks that the service runs
// on no other host without an excuse, and records which stop outcomes would be true.
func (m *hookModel) checkTakeover(s *service) {
	st := s.host.knownState()
	key := assignmentKey{s.group, st.Assignments[s.group].Epoch}
	// A host can keep the lease through a move away and back. No other host has had the lease then, so
	// the takeover is still the one with which the tenure began.
	takeover := assignmentKey{s.group, s.tenure.epoch}
	var previous fsm.InstanceID
	if e, known := st.OwnerChange(takeover.group, takeover.epoch); known {
		previous = e.From
	}
	facts := m.takeovers.facts[key]
	if facts == nil {
		facts = &takeoverFacts{}
		m.takeovers.facts[key] = facts
	}
	previousRuns := false
	for _, h := range m.w.hosts {
		if h == s.host || h.isSharedWitness() {
			continue
		}
		other := m.service(h, s.group)
		e := m.excusesFor(other, s, m.takeovers.assignedAt[takeover])
		m.checkOverlap(s, other, e, h.node.ID == previous)
		previousRuns = previousRuns || h.node.ID == previous && other.isRunning() && !e.unreported
		facts.allow(fsm.StopHookFailed, e.hookFailed)
		facts.allow(fsm.StopHookTimedOut, e.hookTimedOut)
		facts.allow(fsm.StopNodeLost, e.unreachable)
		facts.allow(fsm.StopUnconfirmed, e.unreachable || e.stuck)
	}
	facts.allow(fsm.StopSucceeded, !previousRuns)
	facts.allow(0, previous.IsZero() || previous == s.host.node.ID || takeover != key)
}

// excuses lists why a new owner need not wait for the service on another host.
type excuses struct {
	unreachable, hookFailed, hookTimedOut bool
	unreported                            bool // the host had not applied the before_active hook
	// Its daemon had run no hook for longer than the hooks can take, because it could not finish
	// its startup.
	stuck bool
}

// excusesFor returns what has been true of other at some time during the takeover by s.
func (m *hookModel) excusesFor(other, s *service, assignedAt time.Duration) excuses {
	leasedAt := s.tenure.since - m.detectionTime()
	since := min(assignedAt, leasedAt)
	firstRunAt := cmp.Or(other.daemon.firstRunAt, m.w.now)
	startup := firstRunAt - m.startedAt[other.host.i]
	return excuses{
		unreachable:  !m.stayedReachable(other.host, s.host, leasedAt),
		hookFailed:   other.hadStopResult(hookFails, since),
		hookTimedOut: other.hadStopResult(hookHangs, since),
		unreported:   other.unreportedAt != 0 && other.unreportedAt >= since,
		stuck:        firstRunAt >= since && startup > 2*minHookTimeoutLeases*m.w.env.Leases[0],
	}
}

func (m *hookModel) checkOverlap(s, other *service, e excuses, isPrevious bool) {
	switch {
	case other.isRunning() && e == excuses{}:
		m.w.violatef("%v: before_active begins while the service runs on %s, which is reachable and whose "+
			"hooks have not failed; want it to wait", s, other.host.node.Name)
	case other.isRunning():
		m.coverage[caseExcusedOverlap]++
	case !e.unreachable && other.daemon.idleAt > s.tenure.since:
		m.coverage[caseAwaitedStop]++
		if !isPrevious {
			m.coverage[caseAwaitedStopInChain]++
		}
	}
}

func (f *takeoverFacts) allow(outcome fsm.StopOutcome, isTrue bool) {
	f.isTrue[outcome] = f.isTrue[outcome] || isTrue
}

// onApplied is called for each state that a host applies. It checks the stop outcomes in the
// history.
func (m *hookModel) onApplied(st *fsm.State) {
	if m == nil {
		return
	}
	for _, e := range st.Events {
		if e.Kind != fsm.EventOwnerChanged || max(e.Index, e.Updated) != st.Index {
			continue
		}
		key := assignmentKey{e.Group, e.Index}
		if _, seen := m.takeovers.assignedAt[key]; !seen {
			m.takeovers.assignedAt[key] = m.w.now
		}
		if facts := m.takeovers.facts[key]; facts != nil && e.Opened && !facts.checked {
			facts.checked = true
			m.checkOutcome(e, facts)
		}
	}
}

func (m *hookModel) checkOutcome(e *fsm.Event, facts *takeoverFacts) {
	if e.Phases.Started == 0 { // the hook was removed before the attempt that succeeded
		return
	}
	if !facts.isTrue[e.StopOutcome] {
		m.w.violatef("the event of group %s at index %d has the untrue stop outcome %q, want a true one",
			e.Group, e.Index, e.StopOutcome)
	}
	if e.StopOutcome != 0 {
		m.coverage[caseOutcome+hookCase(e.StopOutcome-1)]++
	}
}

// checkProposal checks that a leader does not take a group for a timeout from an owner that has the
// lease and waits for a hook.
func (m *hookModel) checkProposal(leader *host, cmd fsm.Command) {
	if m == nil || cmd.Assign == nil || cmd.Assign.Reason != fsm.ReasonTakeoverTimeout {
		return
	}
	since := m.w.now - m.detectionTime()
	for _, h := range m.w.hosts {
		if !h.isRunning() || h.knownState().Assignments[cmd.Assign.Group].Epoch != cmd.Assign.Seen {
			continue
		}
		s := m.service(h, cmd.Assign.Group)
		waitsForHook := m.hasLease(s) && !s.tenure.mayServe && max(s.tenure.since, h.thawedAt) < since
		if waitsForHook && m.inContact(h, leader, since) {
			m.w.violatef("%v: the leader n%d takes the group for a timeout, want it to wait for the hook",
				s, leader.i+1)
		}
	}
}

// countLongTakeover is called when a VIP of s has come up. It counts the timeouts that the wait for
// the hooks has outlasted.
func (m *hookModel) countLongTakeover(s *service) {
	took := m.w.now - s.tenure.since
	if took > election.TakeoverTimeoutLeases*slices.Max(m.w.env.Leases) {
		m.coverage[caseLongTakeover]++
	}
	if def, _ := s.definition(); took > backupTimeout(def.VRRP) && !m.hasSlowWorkers {
		m.coverage[caseBackupHeldOff]++
	}
}
