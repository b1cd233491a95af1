package history

import (
	"iter"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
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

// HookResults are the latest results of one group's hooks on this node.
type HookResults struct {
	Group string
	// The error of the active hook, or "" for success. It is valid only if ActiveKnown is true.
	ActiveError string
	ActiveKnown bool
	// The failure of a stop hook that stands, or else a success of the hook for the group's current
	// state. It is valid only if StopKnown is true.
	Stop      fsm.NodeHookResult
	StopKnown bool
	AnyFailed bool // the failure of some hook stands
}

// OnHookFinished is called when a hook has finished, whatever its result.
func (r *Recorder) OnHookFinished() { r.hooks.due = true }

// OnStopFailed is called when a stop hook has failed while the group's service may be running.
func (r *Recorder) OnStopFailed(failure fsm.NodeHookResult) {
	h := &r.hooks
	isListed := slices.ContainsFunc(h.stopFailures, func(f fsm.NodeHookResult) bool { return f.Group == failure.Group })
	if !isListed && !r.shared.Standalone && len(h.stopFailures) < maxPendingStopFailures {
		h.stopFailures = append(h.stopFailures, failure)
	}
}

// OnStartFailed is called when a group's before_active hook has failed.
func (r *Recorder) OnStartFailed(group, failure string) {
	h := &r.hooks
	if len(h.startFailures) < maxPendingStartFailures {
		h.due = true
		h.startFailures = append(h.startFailures, fsm.NodeHookResult{
			Group: group,
			Error: failure,
			Node:  r.shared.Self.ID,
			Hook:  string(core.HookBeforeActive),
		})
	}
}

// ProposeHookResults proposes the hook results that the replicated state lacks, if it is time to.
func (r *Recorder) ProposeHookResults(current iter.Seq[HookResults]) {
	h := &r.hooks
	interval := hookReportInterval
	if r.shared.Stopping {
		interval = stoppingHookReportInterval
	}
	if !h.due || h.inFlight || r.shared.Since(h.lastAt) < interval || r.shared.Leader.ID.IsZero() {
		return
	}
	h.lastAt = r.shared.Now
	h.stopFailures = r.shared.State.UnrecordedHookResults(h.stopFailures)
	report, anyFailure := r.newHookReport(current)
	h.inFlight = len(report.Hooks)+len(report.NodeHooks) > 0
	// Keep comparing while a hook has failed: a new assignment to this node, or a higher format
	// version, requires another report.
	h.due = h.inFlight || anyFailure
	if h.inFlight {
		r.shared.Emit(core.Propose{Command: fsm.Command{Report: &report}})
	}
}

// recheckRecordedFailures is called for each new replicated state. This node may apply the report
// of a failure only after the hook has succeeded, and must then report that too.
func (r *Recorder) recheckRecordedFailures() {
	if st := r.shared.State; len(st.StopFailures)+len(st.HookFailures) > 0 {
		r.hooks.due = true
	}
}

// onHooksProposed handles the result of a proposal by ProposeHookResults.
func (r *Recorder) onHooksProposed(report *fsm.Report, err error) {
	h := &r.hooks
	h.inFlight = false
	if err != nil {
		r.shared.Log(core.Debug, "cannot record hook results, retrying", "error", err)
		return
	}
	wasSent := func(f fsm.NodeHookResult) bool {
		return slices.ContainsFunc(report.NodeHooks, func(sent fsm.NodeHookResult) bool {
			return sent.Group == f.Group && sent.Hook == f.Hook && isFailure(sent)
		})
	}
	h.startFailures = slices.DeleteFunc(h.startFailures, wasSent)
	h.stopFailures = slices.DeleteFunc(h.stopFailures, wasSent)
}

// HasUnrecordedStopFailure reports whether a stop hook has failed on this node, and the replicated
// state does not say so yet. A stopping node delays its exit for that.
func (r *Recorder) HasUnrecordedStopFailure(current iter.Seq[HookResults]) bool {
	report, _ := r.newHookReport(current)
	return slices.ContainsFunc(report.NodeHooks, isFailure)
}

// newHookReport returns the results of this node's hooks that the replicated state lacks, and whether
// any hook has failed here.
func (r *Recorder) newHookReport(current iter.Seq[HookResults]) (report fsm.Report, anyFailure bool) {
	activeResults := map[string]string{}
	results := slices.Concat(r.hooks.stopFailures, r.hooks.startFailures)
	for group := range current {
		if group.ActiveKnown {
			activeResults[group.Group] = group.ActiveError
		}
		if group.StopKnown && !slices.Contains(r.hooks.stopFailures, group.Stop) {
			results = append(results, group.Stop)
		}
		anyFailure = anyFailure || group.AnyFailed
	}
	if active := r.shared.State.NewHookReport(r.shared.Self.ID, activeResults); active != nil {
		report = *active
	}
	report.NodeHooks = r.shared.State.UnrecordedHookResults(results)
	return report, anyFailure
}

func isFailure(r fsm.NodeHookResult) bool { return r.Error != "" }
