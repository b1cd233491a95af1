package history

import (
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
	shared        *core.NodeState
	due           bool // the results may differ from the replicated state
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

func (h *hookReporter) next(local LocalResults) *fsm.Report {
	interval := hookReportInterval
	if h.shared.Stopping {
		interval = stoppingHookReportInterval
	}
	if !h.due || h.shared.Since(h.lastAt) < interval {
		return nil
	}
	h.lastAt = h.shared.Now
	h.stopFailures = h.shared.State.UnrecordedHookResults(h.stopFailures)
	report, anyFailure := h.newReport(local)
	if len(report.Hooks)+len(report.NodeHooks) == 0 {
		// Keep comparing while a hook has failed: a new assignment to this node, or a higher format
		// version, requires another report.
		h.due = anyFailure
		return nil
	}
	return &report
}

// recheckRecordedFailures is called for each new replicated state. This node may apply the report
// of a failure only after the hook has succeeded, and must then report that too.
func (h *hookReporter) recheckRecordedFailures() {
	if st := h.shared.State; len(st.StopFailures)+len(st.HookFailures) > 0 {
		h.due = true
	}
}

func (h *hookReporter) onCommitted(report *fsm.Report) {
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
func (r *Recorder) HasUnrecordedStopFailure(local LocalResults) bool {
	report, _ := r.hooks.newReport(local)
	return slices.ContainsFunc(report.NodeHooks, isFailure)
}

// newReport returns the results of this node's hooks that the replicated state lacks, and whether
// any hook has failed here.
func (h *hookReporter) newReport(local LocalResults) (report fsm.Report, anyFailure bool) {
	activeResults := map[string]string{}
	results := slices.Concat(h.stopFailures, h.startFailures)
	for group := range local.HookResults() {
		if group.ActiveKnown {
			activeResults[group.Group] = group.ActiveError
		}
		if group.StopKnown && !slices.Contains(h.stopFailures, group.Stop) {
			results = append(results, group.Stop)
		}
		anyFailure = anyFailure || group.AnyFailed
	}
	if active := h.shared.State.NewHookReport(h.shared.Self.ID, activeResults); active != nil {
		report = *active
	}
	report.NodeHooks = h.shared.State.UnrecordedHookResults(results)
	return report, anyFailure
}

func isFailure(r fsm.NodeHookResult) bool { return r.Error != "" }
