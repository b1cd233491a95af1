package groups

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// A groupEnv is the context shared by all parts of a group: the node's state, the group's lifecycle
// and its definition in the cluster configuration. Its methods answer the questions that need no
// state of any part.
type groupEnv struct {
	shared    *core.NodeState
	lifecycle *lifecycle
	name      string
	def       *fsm.Group
	groups    *Groups          // all groups of this host
	createdAt election.Instant // when this process learned of the group
}

// LogForGroup logs a message with the group's name as an attribute.
func (e *groupEnv) LogForGroup(l core.LogLevel, text string, args ...any) {
	e.shared.Log(l, text, append([]any{"group", e.name}, args...)...)
}

// assignment returns the group's assignment in the applied state.
func (e *groupEnv) assignment() fsm.Assignment { return e.shared.State.Assignments[e.name] }

// MarkDirty makes the group's state machine run again before the handling of the current event
// ends.
func (e *groupEnv) MarkDirty() { e.lifecycle.markDirty() }

// WakeAt schedules the group's state machine to run no later than at. A zero instant has no effect.
func (e *groupEnv) WakeAt(at election.Instant) { e.lifecycle.wakeAt(at) }

// ScheduleTick sets when the group's virtual routers are next due.
func (e *groupEnv) ScheduleTick(at election.Instant) { e.lifecycle.scheduleRouterTick(at) }

// wakeIfFuture schedules the group to be advanced at the given instant, unless it has been reached.
func (e *groupEnv) wakeIfFuture(at election.Instant) { e.WakeAt(core.IfFuture(e.shared.Now, at)) }

// isOwner reports whether the applied state names this node as the group's owner. As soon as it
// names another node, this node releases the group without waiting for the lease to expire.
//
//quorate:rule release-when-reassigned
func (e *groupEnv) isOwner() bool {
	return e.shared.State.Assignments[e.def.Name].Owner == e.shared.Self.ID
}

// peerOwnerReport returns what the group's owner reports about it. It returns false unless the owner is
// another node, is reachable, and requests the lease.
func (e *groupEnv) peerOwnerReport() (_ core.GroupReport, ok bool) {
	owner := e.assignment().Owner
	r := e.shared.Peer(owner).Groups[e.name]
	return r, !e.isOwner() && r.RequestsLease() && e.shared.ReceivesFrom(owner)
}

// mayInherit reports whether the host might still be serving the group under the lease of the
// daemon's previous run.
func (e *groupEnv) mayInherit() bool { return e.groups.PreviousRun.MayInherit(*e.def) }

// hasBeforeActive reports whether the group or the cluster has a before_active hook.
func (e *groupEnv) hasBeforeActive() bool { return e.shared.State.Document.HasBeforeActive(e.def) }

// ownerOnlyChecks returns the group's owner-only health checks.
func (e *groupEnv) ownerOnlyChecks() (defs []*fsm.Check) {
	for _, name := range e.def.Checks {
		if def := e.groups.healthChecks.defs[name]; def != nil && def.OwnerOnly {
			defs = append(defs, def)
		}
	}
	return defs
}

// ownerCheckTime returns how long after the active hook a health check that never passes has failed.
func (e *groupEnv) ownerCheckTime() (longest time.Duration) {
	for _, def := range e.ownerOnlyChecks() {
		longest = max(longest, def.StartPeriod+def.DetectionTime())
	}
	return longest
}

// canSendWithoutLease reports whether the fence lets this host send from the group's VIPs without
// owning them. If so, connections cannot be kept after a move, because their packets would reach
// other hosts directly instead of through the new owner.
//
//quorate:rule no-relay-for-exempt-vip
func (e *groupEnv) canSendWithoutLease() bool {
	return slices.Contains(slices.Concat(e.shared.SpeaksFor, e.groups.VIPBlocklist.RealServerGroups()), e.def.Name)
}
