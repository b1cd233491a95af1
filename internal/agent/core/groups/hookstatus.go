package groups

import (
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/history"
	"github.com/quorate/quorate/internal/nodestatus"
)

// This file describes the results of this node's hooks, for the status and the event history.

// HookResults returns the latest results of every group's hooks.
func (gs *Groups) HookResults() iter.Seq[history.HookResults] {
	return func(yield func(history.HookResults) bool) {
		for _, g := range gs.table.all() {
			r := history.HookResults{Group: g.name, AnyFailed: g.service.Failure().Hook != ""}
			r.ActiveError, r.ActiveKnown = g.activeHookResult()
			r.Stop, r.StopKnown = g.stopHookResult()
			if !yield(r) {
				return
			}
		}
	}
}

// reportStopFailure is called when a stop hook has failed while the group's service may be running.
func (gs *Groups) reportStopFailure(g *group) {
	failure, _ := g.stopHookResult()
	if g.lifecycle.deleted { // the replicated state has no place for it
		gs.setRemovedGroupStopError(g.name, errors.New(failure.Error))
		return
	}
	gs.history.OnStopFailed(failure)
}

// setRemovedGroupStopError reports that the stop hook of a removed group has failed, or with a nil err,
// withdraws that report.
func (gs *Groups) setRemovedGroupStopError(group string, err error) {
	gs.shared.SetGroupProblem(nodestatus.CodeRemovedGroupNotStopped, group,
		"the stop hook of the removed group "+group+" failed, so its service may still be running; "+
			"stop it by hand, and restart quorate to clear this report", err)
}

// activeHookResult returns the error of the active hook, or "" for success. The result is known once
// the hook has finished, and until the group leaves.
func (g *group) activeHookResult() (failure string, known bool) {
	return g.service.Failure().Err, g.service.HasFinished(core.HookActive)
}

// stopHookResult returns the failure of a stop hook that stands on this node, or else a success of
// the hook for the group's current state.
func (g *group) stopHookResult() (_ fsm.NodeHookResult, known bool) {
	r := fsm.NodeHookResult{Group: g.name, Node: g.shared.Self.ID, Hook: string(g.service.Target())}
	if failure := g.service.Failure(); failure.Hook.IsStop() {
		r.Hook = string(failure.Hook)
		r.Error = failure.Err
		return r, true
	}
	if g.service.Target() == core.HookActive && !g.service.Has(core.HookActive) && g.service.Has(core.HookBeforeActive) {
		r.Hook = string(core.HookBeforeActive) // the history must name a hook that has run
	}
	succeeded := g.service.HasFinished(g.service.Target()) && g.service.Failure().Hook == ""
	return r, succeeded && !g.lifecycle.deleted
}

// setHookStatus describes the group's service and the failures of its hooks in v. This node's own
// results take precedence over the replicated state, which lags behind them.
func (g *group) setHookStatus(v *nodestatus.VIPStatus, now election.Instant) {
	if g.service.HasAny() && g.shared.Self.Role != fsm.Witness {
		v.Service = g.service.State()
		v.PendingHook = string(g.service.Pending())
		v.HarmlessHookError = g.service.HarmlessError()
	}
	g.setStartStatus(v, now)
	if f := g.returnRequest.failure; f.Hook != "" {
		v.ReturnCause = &nodestatus.StopHookFailure{Node: g.shared.Self.Name, Hook: string(f.Hook), Error: f.Err}
	}
	v.HookFailure = g.shared.State.HookFailure(g.name)
	if failure, known := g.activeHookResult(); known {
		v.HookFailure = failure
	}
	local, known := g.stopHookResult()
	failures := slices.DeleteFunc(g.shared.State.StopHookFailures(g.name), func(r fsm.NodeHookResult) bool {
		return known && r.Node == local.Node
	})
	for _, r := range failures {
		v.StopHookFailures = append(v.StopHookFailures,
			nodestatus.StopHookFailure{Node: g.shared.NodeName(r.Node), Hook: r.Hook, Error: r.Error})
	}
	if local.Error != "" {
		v.StopHookFailures = append(v.StopHookFailures,
			nodestatus.StopHookFailure{Node: g.shared.Self.Name, Hook: local.Hook, Error: local.Error})
	}
}

// setStartStatus describes the progress of starting the group's service in v.
func (g *group) setStartStatus(v *nodestatus.VIPStatus, now election.Instant) {
	v.BeforeActive = g.hasBeforeActive()
	v.WaitingCode, v.WaitingFor = g.serviceStart.describeWait(now)
	if g.backoff.isStartUnproven() && !g.backoff.isAssignedSinceFailure() {
		v.StartError = g.backoff.startError
	}
	if at, ok := g.nextAttemptAt(); ok {
		v.RetryInMS = election.Millis(max(at.Sub(now), time.Millisecond))
	}
	a := g.assignment()
	if g.isOwner() {
		v.StartFailed = g.backoff.blocksStart()
	} else if v.BeforeActive && g.shared.ReceivesFromAt(now, a.Owner) {
		r := g.shared.Peer(a.Owner).Groups[g.name]
		v.StartFailed = r.Epoch == a.Epoch && r.StartFailed
	}
}
