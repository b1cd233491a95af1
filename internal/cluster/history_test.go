package cluster

import (
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestCompletedMoves checks that a move is logged once, on the new owner, even if the previous
// owner adds to its history entry later.
func TestCompletedMoves(t *testing.T) {
	const epoch = 5
	from, to := fsm.InstanceID{1}, fsm.InstanceID{2}
	state := &fsm.State{
		Level:   fsm.Level,
		Cluster: fsm.ClusterID{9},
		Index:   epoch,
		Events: []*fsm.Event{
			{Index: epoch, Kind: fsm.EventOwnerChanged, Group: "web", From: from, To: to, Reason: fsm.ReasonUnfit},
		},
	}
	for _, step := range []struct {
		reporter string
		report   fsm.Report
		want     int
	}{
		{"new owner", fsm.Report{Opened: []fsm.TakeoverTiming{{Group: "web", Epoch: epoch}}}, 0},
		{"leader", fsm.Report{Committed: []fsm.CommitTiming{{Group: "web", Epoch: epoch, Took: time.Millisecond}}}, 1},
		{"previous owner", fsm.Report{Failed: []fsm.CheckFailure{{Group: "web", Epoch: epoch, Why: "haproxy"}}}, 0},
	} {
		prev := state
		state = must.Get(prev.Apply(prev.Index+1, 1, fsm.Command{Report: &step.report}))(t)
		if got := len(completedMoves(prev, state, to)); got != step.want {
			t.Errorf("the report of the %s completed %d moves to the new owner, want %d", step.reporter, got, step.want)
		}
		if got := len(completedMoves(prev, state, from)); got != 0 {
			t.Errorf("the report of the %s completed %d moves to the previous owner, want 0", step.reporter, got)
		}
	}
}
