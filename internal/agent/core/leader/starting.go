package leader

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// This file has the leader's rules for an owner that must run a before_active hook. That owner
// enforces the timeouts of its hooks itself, and reports when the hook has failed.

// recordHookDelay restarts an owner's timeout for bringing up a group if s, its report, says that it
// waits for a hook or for the end of its backoff after one has failed.
func (c *Controller) recordHookDelay(from fsm.InstanceID, s election.GroupState) {
	if !s.IsDelayedByHooks() {
		return
	}
	if o := c.openings[s.Group]; o != nil && o.epoch == s.Epoch && c.shared.GroupOwner(s.Group) == from {
		o.delayedAt = c.shared.Now
	}
}

// isStartingUndisturbed reports whether a group's before_active hook is running on an owner that need
// not give the group up. No health check or preference may move the group meanwhile, because a
// health check may well fail while the service starts.
func (c *Controller) isStartingUndisturbed(group string, o *openProgress) bool {
	if o.delayedAt == 0 { // the common case: the group has never waited for a hook
		return false
	}
	owner := c.shared.GroupOwner(group)
	r := c.LastReport(owner, group)
	isStarting := r.Phase == election.PhaseWaiting && r.Service == election.ServiceStarting
	return isStarting && c.shared.ReceivesFrom(owner) && !c.shared.State.Drained[owner]
}
