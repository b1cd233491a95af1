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

// interruptsStart reports whether a move would take a group from an owner whose before_active hook
// is running, although the move can wait. A health check may well fail while the service starts.
func (c *Controller) interruptsStart(a fsm.Assign) bool {
	switch a.Reason {
	case fsm.ReasonCheck, fsm.ReasonNoHealthyNode, fsm.ReasonPreempt, fsm.ReasonAntiAffinity, fsm.ReasonAffinity:
		r := c.LastReport(c.shared.GroupOwner(a.Group), a.Group)
		return r.Phase == election.PhaseWaiting && r.Service == election.ServiceStarting
	}
	return false
}

// refineReason returns the reason to record for a move. To placement, a failed before_active hook
// looks like a failed health check.
func (c *Controller) refineReason(a fsm.Assign) fsm.Reason {
	if a.Reason != fsm.ReasonCheck {
		return a.Reason
	}
	r := c.LastReport(c.shared.GroupOwner(a.Group), a.Group)
	def, _ := c.shared.State.Document.Group(a.Group)
	if r.Unfit == election.UnfitBackoff && r.Phase == election.PhaseIdle && c.shared.State.Document.HasBeforeActive(&def) {
		return fsm.ReasonStartFailed
	}
	return a.Reason
}
