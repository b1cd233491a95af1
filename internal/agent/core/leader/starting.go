package leader

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// This file has the leader's rules for an owner that must run a before_active hook. That owner
// enforces the timeouts of its hooks itself, and reports when the hook has failed.

// recordHookDelay gives an owner more time to bring up a group while its hooks are the reason for
// the delay. It restarts the timeout whenever the owner's report s says that it waits for a hook,
// or for the end of the backoff after a failed one.
func (c *Controller) recordHookDelay(from fsm.InstanceID, s election.GroupState) {
	if !s.IsDelayedByHooks() {
		return
	}
	if o := c.openings[s.Group]; o != nil && o.epoch == s.Epoch && c.shared.GroupOwner(s.Group) == from {
		o.delayedAt = c.shared.Now
	}
}

// isStartingUndisturbed reports whether a group must stay where it is because its service is
// starting. That is so while the before_active hook runs on an owner that is reachable, and that is not
// drained or has got the group back. A health check may well fail during the start, so neither a health
// check nor a preference may move the group.
func (c *Controller) isStartingUndisturbed(group string, o *openProgress) bool {
	if o.delayedAt == 0 { // the common case: the group has never waited for a hook
		return false
	}
	owner := c.shared.GroupOwner(group)
	r := c.LastReport(owner, group)
	isStarting := r.Phase == election.PhaseWaiting && r.Service == election.ServiceStarting
	hasReturned := c.shared.State.Assignments[group].Reason == fsm.ReasonStopFailed
	return isStarting && c.shared.ReceivesFrom(owner) && (!c.shared.State.Drained[owner] || hasReturned)
}
