package groups

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
)

// A groupHealth evaluates a group's health checks and tracked interfaces on this node.
type groupHealth struct {
	*groupEnv
	ownerChecks *ownerCheckSet
	backoff     *serviceBackoff
}

// A healthSummary is the combined result of a group's health checks and tracked interfaces on this
// node.
type healthSummary struct {
	// failing describes the failing health checks and tracked interfaces of weight zero. An owner
	// with such a failure keeps serving until the leader assigns the group to another node.
	failing []nodestatus.Failure
	// otherRole names the health checks in failing that select a role.
	otherRole []string
	// faults has the other entries of failing.
	faults []nodestatus.Failure
	// backingOff is true if failing has an entry for the backoff after the service failed.
	backingOff bool
	// starting describes the owner-only health checks that are in their start period.
	starting []string
	// pending describes the health checks of weight zero that have no result yet. They do not make
	// a node lose a group that it already serves.
	pending []string
	// anyPending is like len(pending) > 0, but includes the health checks with a weight.
	anyPending bool
	// weightedFailing describes the failing health checks and tracked interfaces with a nonzero
	// weight. They only affect the priority.
	weightedFailing []nodestatus.Failure
	// failingNames and weightedNames say what fails, such as "check nginx", without the reason or a
	// program's output. They correspond to failing and weightedFailing.
	failingNames, weightedNames []string
	priorityAdjustment          int
	downInterfaces              int // how many of the faults are tracked interfaces
}

// status evaluates the group's health checks and tracked interfaces. The result is empty on a
// witness, which holds no groups and runs no checks.
func (h *groupHealth) status() (out healthSummary) {
	if h.shared.Self.Role == fsm.Witness {
		return out
	}
	for _, name := range h.def.Checks {
		r, known := h.groups.healthChecks.results[name]
		def := h.groups.healthChecks.defs[name]
		if def == nil {
			continue // the group was deleted together with its health checks
		}
		switch w := def.Weight; {
		case def.OwnerOnly:
			h.ownerChecks.addStatus(&out, def)
		case known && !r.Pass && def.RequiresRole():
			out.failing = append(out.failing, checkFailure(r))
			out.failingNames = append(out.failingNames, "check "+name)
			out.otherRole = append(out.otherRole, name)
		case known && isFalling(def, r) && h.isClusterStandby():
			// The key fall keeps a group on its owner through a short failure. It must not make the
			// node look like a good place for a group that is elsewhere.
			out.add(w, false, "check "+name, "the latest run has failed", "")
		case known:
			out.add(w, r.Pass, "check "+name, r.Reason, r.Output)
		case w == 0:
			out.pending = append(out.pending, "check "+name+" has no result yet")
			out.anyPending = true
		default:
			out.add(w, h.presumesPass(), "check "+name, "", "")
			out.anyPending = true
		}
	}
	h.backoff.addStatus(&out)
	for _, t := range h.def.TrackInterfaces {
		down, known := h.groups.ports.IsDown(t.Interface)
		up := !down
		if !known {
			up = h.mayInherit()
		}
		out.add(t.Weight, up, "interface "+t.Interface, "it is missing or down", "")
		if !up && t.Weight == 0 {
			out.downInterfaces++
		}
	}
	out.priorityAdjustment = min(max(out.priorityAdjustment, -election.MaxAdjust), election.MaxAdjust)
	return out
}

// presumesPass reports whether a health check without a result counts as passing. It does on the owner, so
// that neither a new health check nor a restart moves the group. With when_all_fail: release, an owner that
// has yet to serve must not bring the VIPs up on a presumption, and waits for a pass instead.
func (h *groupHealth) presumesPass() bool {
	isAssigned := !h.shared.Standalone && h.isOwner()
	return h.lifecycle.isOpen() || h.mayInherit() || isAssigned && h.def.WhenAllFail != fsm.AllFailRelease
}

// isPending reports whether this node is a poor choice only until a health check has its first result.
func (h *groupHealth) isPending() bool {
	if len(h.def.Checks) == 0 || h.presumesPass() {
		return false
	}
	health := h.status()
	return health.anyPending && len(health.failing) == 0
}

// delaysTakeover reports whether this node, the owner, must not bring the VIPs up yet. With when_all_fail:
// release, that takes a pass of every health check and tracked interface of weight zero. An assignment does not
// imply that, because it may date from before a restart. Owner-only health checks can pass only later.
func (h *groupHealth) delaysTakeover() bool {
	if h.presumesPass() {
		return false
	}
	health := h.status()
	if h.def.WhenAllFail != fsm.AllFailRelease {
		return len(health.pending) > 0 && len(health.failing) == 0
	}
	checks := &h.groups.healthChecks
	hasYetToPass := func(name string) bool {
		def := checks.defs[name]
		return def != nil && def.Weight == 0 && !def.OwnerOnly && !checks.results[name].Pass
	}
	return h.shared.Self.Role != fsm.Witness && (health.downInterfaces > 0 || slices.ContainsFunc(h.def.Checks, hasYetToPass))
}

// isFalling reports whether r is the result of a weighted health check whose latest run has failed,
// but that still counts as passing. def may be nil.
func isFalling(def *fsm.Check, r core.CheckResult) bool {
	return def != nil && def.Weight != 0 && r.Pass && r.LastRun.IsFailure()
}

// isClusterStandby reports whether this node could get the group only through a new assignment.
func (h *groupHealth) isClusterStandby() bool { return !h.shared.Standalone && !h.isOwner() }

// ineligibleReason classifies the entries of failing. It returns zero if there are none.
func (s *healthSummary) ineligibleReason() election.Unfit {
	faults := len(s.faults)
	if s.backingOff {
		faults--
	}
	switch {
	case faults > 0:
		return election.UnfitCheckFailed
	case len(s.otherRole) > 0:
		return election.UnfitRoleCheckFailed
	case s.backingOff:
		return election.UnfitBackoff
	}
	return 0
}

// isOtherRoleExpected reports whether it is normal for a health check that selects a role to fail
// on this node. It is not normal on the owner, or while no node has the role.
func (h *groupHealth) isOtherRoleExpected() bool {
	return h.shared.Standalone || !h.assignment().Owner.IsZero() && !h.isOwner()
}

// hasNeverPassed reports whether an ordinary health check of weight zero has failed on this node ever
// since the daemon started.
func (h *groupHealth) hasNeverPassed() bool {
	checks := &h.groups.healthChecks
	for _, def := range h.comparableChecks() {
		if _, known := checks.results[def.Name]; known && def.Weight == 0 && !checks.hasPassed[def.Name] {
			return true
		}
	}
	return false
}

func checkFailure(r core.CheckResult) nodestatus.Failure {
	return nodestatus.Failure{Text: "check " + r.Check + ": " + r.Reason, Output: r.Output}
}

// addFault records a failure of weight zero, other than that of a health check that selects a role.
func (s *healthSummary) addFault(name string, f nodestatus.Failure) {
	s.failing = append(s.failing, f)
	s.failingNames = append(s.failingNames, name)
	s.faults = append(s.faults, f)
}

func (s *healthSummary) add(weight int, pass bool, subject, reason, output string) {
	if !pass && weight == 0 {
		s.addFault(subject, nodestatus.Failure{Text: subject + ": " + reason, Output: output})
	} else if !pass {
		s.weightedFailing = append(s.weightedFailing, nodestatus.Failure{Text: subject + ": " + reason, Output: output})
		s.weightedNames = append(s.weightedNames, subject)
	}
	if weight > 0 && pass || weight < 0 && !pass {
		s.priorityAdjustment += weight
	}
}

// passes reports whether no health check or tracked interface speaks against this node.
func (h *groupHealth) passes() bool {
	health := h.status()
	return health.ineligibleReason() == 0
}

// mayHaveOtherRole reports whether one of the group's health checks with selects_role fails on this
// node or has no result yet. It is false on a witness, which runs no health checks.
func (h *groupHealth) mayHaveOtherRole() bool {
	checks := &h.groups.healthChecks
	return h.shared.Self.Role != fsm.Witness && slices.ContainsFunc(h.def.Checks, func(name string) bool {
		def := checks.defs[name]
		return def != nil && def.RequiresRole() && !checks.results[name].Pass
	})
}
