package history

import (
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// A weightReporter holds the leader's latest observation of full weights until it is committed.
type weightReporter struct {
	shared *core.NodeState
	due    fsm.FullWeights
}

// SetFullWeights replaces the groups that are to be added to fsm.State.HadFullWeights.
func (r *Recorder) SetFullWeights(due fsm.FullWeights) { r.weights.due = due }

func (w *weightReporter) next(LocalResults) *fsm.Report {
	if len(w.due.Groups) == 0 || shouldDefer(w.shared) {
		return nil
	}
	return &fsm.Report{FullWeights: &fsm.FullWeights{Revision: w.due.Revision, Groups: reportChunk(w.due.Groups)}}
}

// onCommitted leaves any groups that did not fit into the report to the next observation.
func (w *weightReporter) onCommitted(*fsm.Report) { w.due = fsm.FullWeights{} }
