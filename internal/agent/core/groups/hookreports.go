package groups

import (
	"errors"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
)

// This file keeps the hook failures in the replicated state in step with the results on this node,
// so that every node shows them and the history records them.

const (
	// hookReportInterval is the minimum time between two reports. It lets the results of many groups
	// share one log entry. A node that is stopping does not wait that long.
	hookReportInterval         = time.Second
	stoppingHookReportInterval = 100 * time.Millisecond
	// maxPendingStartFailures limits the failures of before_active hooks that wait for a leader.
	maxPendingStartFailures = 128
	// maxPendingStopFailures is the same for stop hooks. Further failures are reported while they stand.
	maxPendingStopFailures = 128
)

// A hookReporter tracks the reports of hook results to the leader.
type hookReporter struct {
	due           bool // the results may differ from the replicated state
	inFlight      bool
	lastAt        election.Instant
	startFailures []fsm.NodeHookResult // failures of before_active hooks that the history lacks
	// The failures of stop hooks that the history lacks, at most one for each group. They are reported
	// even if they no longer stand, as when the service has been started again at once.
	stopFailures []fsm.NodeHookResult
}

// addStopFailure is called when a stop hook has failed while the group's service may be running.
func (r *hookReporter) addStopFailure(g *group) {
	failure, _ := g.stopHookResult()
	if g.lifecycle.deleted { // the replicated state has no place for it
		g.groups.setRemovedGroupStopError(g.name, errors.New(failure.Error))
		return
	}
	isListed := slices.ContainsFunc(r.stopFailures, func(f fsm.NodeHookResult) bool { return f.Group == g.name })
	if !isListed && !g.shared.Standalone && len(r.stopFailures) < maxPendingStopFailures {
		r.stopFailures = append(r.stopFailures, failure)
	}
}

// setRemovedGroupStopError reports that the stop hook of a removed group has failed, or with a nil err,
// withdraws that report.
func (gs *Groups) setRemovedGroupStopError(group string, err error) {
	gs.shared.SetGroupProblem(nodestatus.CodeRemovedGroupNotStopped, group,
		"the stop hook of the removed group "+group+" failed, so its service may still be running; "+
			"stop it by hand, and restart quorate to clear this report", err)
}

func (r *hookReporter) addStartFailure(g *group, failure string) {
	if len(r.startFailures) < maxPendingStartFailures {
		r.due = true
		r.startFailures = append(r.startFailures, fsm.NodeHookResult{
			Group: g.name,
			Error: failure,
			Node:  g.shared.Self.ID,
			Hook:  string(core.HookBeforeActive),
		})
	}
}

// ReportHookResults proposes the hook results that the replicated state lacks, if it is time to.
func (gs *Groups) ReportHookResults() {
	r := &gs.hookReports
	interval := hookReportInterval
	if gs.shared.Stopping {
		interval = stoppingHookReportInterval
	}
	if !r.due || r.inFlight || gs.shared.Since(r.lastAt) < interval || gs.shared.Leader.ID.IsZero() {
		return
	}
	r.lastAt = gs.shared.Now
	r.stopFailures = gs.shared.State.UnrecordedHookResults(r.stopFailures)
	report, anyFailure := gs.newHookReport()
	r.inFlight = len(report.Hooks)+len(report.NodeHooks) > 0
	// Keep comparing while a hook has failed: a new assignment to this node, or a higher format
	// version, requires another report.
	r.due = r.inFlight || anyFailure
	if r.inFlight {
		gs.shared.Emit(core.Propose{Command: fsm.Command{Report: &report}})
	}
}

// recheckRecordedFailures is called for each new replicated state. This node may apply the report
// of a failure only after the hook has succeeded, and must then report that too.
func (gs *Groups) recheckRecordedFailures() {
	if st := gs.shared.State; len(st.StopFailures)+len(st.HookFailures) > 0 {
		gs.hookReports.due = true
	}
}

func isFailure(r fsm.NodeHookResult) bool { return r.Error != "" }

// OnHookReportProposed handles the result of a proposal by ReportHookResults.
func (gs *Groups) OnHookReportProposed(report *fsm.Report, err error) {
	r := &gs.hookReports
	r.inFlight = false
	if err != nil {
		gs.shared.Log(core.Debug, "cannot record hook results, retrying", "error", err)
		return
	}
	wasSent := func(f fsm.NodeHookResult) bool {
		return slices.ContainsFunc(report.NodeHooks, func(sent fsm.NodeHookResult) bool {
			return sent.Group == f.Group && sent.Hook == f.Hook && isFailure(sent)
		})
	}
	r.startFailures = slices.DeleteFunc(r.startFailures, wasSent)
	r.stopFailures = slices.DeleteFunc(r.stopFailures, wasSent)
}

// HasUnrecordedStopFailure reports whether a stop hook has failed on this node, and the replicated
// state does not say so yet.
func (gs *Groups) HasUnrecordedStopFailure() bool {
	report, _ := gs.newHookReport()
	return slices.ContainsFunc(report.NodeHooks, isFailure)
}

// newHookReport returns the results of this node's hooks that the replicated state lacks, and whether
// any hook has failed here.
func (gs *Groups) newHookReport() (report fsm.Report, anyFailure bool) {
	activeResults := map[string]string{}
	results := slices.Concat(gs.hookReports.stopFailures, gs.hookReports.startFailures)
	for _, g := range gs.table.all() {
		if failure, known := g.activeHookResult(); known {
			activeResults[g.name] = failure
		}
		if r, known := g.stopHookResult(); known && !slices.Contains(gs.hookReports.stopFailures, r) {
			results = append(results, r)
		}
		anyFailure = anyFailure || g.service.Failure().Hook != ""
	}
	if r := gs.shared.State.NewHookReport(gs.shared.Self.ID, activeResults); r != nil {
		report = *r
	}
	report.NodeHooks = gs.shared.State.UnrecordedHookResults(results)
	return report, anyFailure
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
	if isFailure(local) {
		v.StopHookFailures = append(v.StopHookFailures,
			nodestatus.StopHookFailure{Node: g.shared.Self.Name, Hook: local.Hook, Error: local.Error})
	}
}

// setStartStatus describes the progress of starting the group's service in v.
func (g *group) setStartStatus(v *nodestatus.VIPStatus, now election.Instant) {
	v.BeforeActive = g.hasBeforeActive()
	v.WaitingCode, v.WaitingFor = g.describeStartWait(now)
	if g.isStartUnproven() && !g.isAssignedSinceFailure() {
		v.StartError = g.startError
	}
	if at, ok := g.nextAttemptAt(); ok {
		v.RetryInMS = election.Millis(max(at.Sub(now), time.Millisecond))
	}
	a := g.assignment()
	if g.isOwner() {
		v.StartFailed = g.isBackingOffFromStart()
	} else if v.BeforeActive && !g.shared.Detector.Unreachable(now, a.Owner) {
		r := g.shared.Peer(a.Owner).Groups[g.name]
		v.StartFailed = r.Epoch == a.Epoch && r.StartFailed
	}
}
