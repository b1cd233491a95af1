package groups

import (
	"fmt"
	"iter"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
)

// Every renewal and every decision of the leader needs the report of each group. Computing one reads
// most of the group's state, which for thousands of groups is far larger than the processor's cache.
// Nearly always, the result is only that the group is idle or served. Such a group is marked as
// routine after its state machine has run, and its report is then derived from its lifecycle alone.
// Likewise, a confirmation of its lease only moves its deadline. The mark is cleared when the state
// machine is scheduled to run again.

// isRoutine reports whether the group is settled and has nothing to report but its phase, and will
// remain so until its state machine is scheduled. VRRP (also an advertiser's), BGP, before_active,
// owner-only health checks, holding without a quorum, relayed connections and a lost address rule that
// out, because their state changes with time or with the reports of other nodes.
func (g *group) isRoutine() bool {
	if g.lifecycle.dirty || !g.groups.PreviousRun.Done || !g.isSettled() {
		return false
	}
	dependsOnVRRP := g.def.VRRP.ID != 0 || len(g.vrrp.advertisers) > 0
	if dependsOnVRRP || g.def.UsesBGP() || g.hasBeforeActive() || len(g.ownerOnlyChecks()) > 0 {
		return false
	}
	if holdsOnQuorumLoss(g.def) || g.change.isRemoving() || g.relay.isActive() || g.eligibility.mayLackOwnAddress() {
		return false
	}
	return !g.health.mayHaveOtherRole() && !g.health.isPending() && g.computeReport() == g.routineReport()
}

// routineReport returns the report of a routine group.
func (g *group) routineReport() election.GroupState {
	s := election.GroupState{
		Group: g.name,
		Epoch: g.lifecycle.epoch,
		Phase: election.PhaseIdle,
		Since: g.shared.Since(g.lifecycle.since),
	}
	if g.lifecycle.phase == active {
		s.Phase = election.PhaseServing
		s.Since = max(s.Since, minOpenDuration)
	}
	return s
}

// hasRoutineReport reports whether routineReport is valid for the group. A partitioned LAN makes a
// group ineligible without running its state machine, and the trend of its health checks depends on
// the owner's reports.
func (g *group) hasRoutineReport() bool {
	if !g.lifecycle.routine || g.groups.LANs.AnyPartitioned() {
		return false
	}
	return g.groups.comparison.isIdle() || len(g.def.Checks) == 0
}

// report returns the group's state as a renewal reports it.
func (g *group) report() election.GroupState {
	if g.hasRoutineReport() {
		return g.routineReport()
	}
	return g.computeReport()
}

// needsOnlyExtension reports whether extendRoutine has the same result as a run of the whole state
// machine. That is not so near the deadline, where announcements may be waiting for the extension.
func (g *group) needsOnlyExtension() bool {
	l := g.lifecycle
	return l.routine && g.shared.Now < core.SendCutoff(l.deadline) && !g.shared.IsDue(l.nextDueAt())
}

// extendRoutine extends the lease of a routine group that this host serves.
func (g *group) extendRoutine() {
	g.lifecycle.extendable = false
	g.lifecycle.leaseDueAt = 0
	g.extendDeadline()
	g.fence.watchDeadline(g.installed.bound)
	g.history.OnLeaseExtended(g.lifecycle.deadline)
}

// NotableReports returns the reports of the configured groups, except for those that are known to
// say only that this host is eligible, and idle or serving.
func (gs *Groups) NotableReports() iter.Seq[election.GroupState] {
	return func(yield func(election.GroupState) bool) {
		for _, g := range gs.table.all() {
			if g.hasRoutineReport() || g.lifecycle.deleted {
				continue
			}
			if !yield(g.computeReport()) {
				return
			}
		}
	}
}

// CheckShortcuts returns an error if a routine mark or the index of addresses disagrees with a full
// computation. The simulators call it between steps. It changes no state.
func (gs *Groups) CheckShortcuts() error {
	for _, g := range gs.table.byName {
		if g.lifecycle.routine && !g.isSettled() {
			return fmt.Errorf("group %s is marked as routine, but is not settled", g.name)
		}
		if reason, wants := g.shouldHold(); g.lifecycle.routine && g.lifecycle.phase == active && !wants {
			return fmt.Errorf("group %s is marked as routine, but must be released: %s", g.name, reason)
		}
		if g.hasRoutineReport() && g.routineReport() != g.computeReport() {
			return fmt.Errorf("group %s has the routine report %+v, want %+v", g.name, g.routineReport(), g.computeReport())
		}
		if err := gs.table.checkIndexed(g); err != nil {
			return err
		}
	}
	return nil
}
