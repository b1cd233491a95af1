package history_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// A recordingNode is an owner whose health reports are committed.
type recordingNode struct {
	*coretest.SingleNode
	t         *testing.T
	seen      int   // number of Emitted effects that run has handled
	proposals int   // number of health reports proposed so far
	result    error // the result of each proposal, which is committed regardless
	checked   int   // number of health events that want has handled
}

func newRecordingNode(t *testing.T, checks ...fsm.Check) *recordingNode {
	return &recordingNode{SingleNode: coretest.NewOwnerWithChecks(t, checks...), t: t}
}

// run advances time by d, and then commits the health reports that the node has proposed.
func (n *recordingNode) run(d time.Duration) {
	n.Advance(d)
	reports := coretest.Reports(n.Emitted[n.seen:])
	n.seen = len(n.Emitted)
	for _, r := range reports {
		if len(r.HealthChanges) > 0 {
			n.proposals++
			n.Apply(fsm.Command{Report: &r})
			n.Step(core.Proposed{Command: fsm.Command{Report: &r}, Err: n.result})
		}
	}
}

// want waits for a report, and checks the health events that are new since the previous call.
func (n *recordingNode) want(when string, want ...string) {
	n.t.Helper()
	n.run(1500 * time.Millisecond)
	var got []string
	for _, e := range n.State.HealthEvents[n.checked:] {
		c := e.Change
		got = append(got, fmt.Sprintf("%s %s more=%d suppressed=%d failing=%d",
			e.Kind(), strings.Join(c.Checks, ","), c.More, c.Suppressed, c.Failing))
	}
	n.checked = len(n.State.HealthEvents)
	if !slices.Equal(got, want) {
		n.t.Fatalf("%s: new health events = %q, want %q", when, got, want)
	}
}

func TestHealthEvents(t *testing.T) {
	n := newRecordingNode(t, fsm.Check{Name: "a"}, fsm.Check{Name: "b", Weight: -10})
	n.SetCheckResult("a", true)
	n.SetCheckResult("b", false)
	n.want("after the first results", "unhealthy b more=0 suppressed=0 failing=1")
	n.SetCheckResult("a", false)
	n.SetCheckResult("b", true)
	n.want("after two changes",
		"healthy b more=0 suppressed=0 failing=1", "unhealthy a more=0 suppressed=0 failing=1")

	n.result = errors.New("timeout")
	n.SetCheckResult("a", true)
	n.want("after a proposal that timed out", "healthy a more=0 suppressed=0 failing=0")
	n.result = nil
	n.SetCheckResult("b", false)
	n.want("after the retry")
	n.want("after a change during the retry", "unhealthy b more=0 suppressed=0 failing=1")
}

func TestNormalFailuresAreNotRecorded(t *testing.T) {
	n := newRecordingNode(t, fsm.Check{Name: "primary", SelectsRole: true},
		fsm.Check{Name: "app", OwnerOnly: true, StartPeriod: 2 * time.Second})
	n.SetCheckResult("primary", true)
	n.SetCheckResult("app", false)
	n.want("during the start period")
	n.run(time.Second)
	n.AssignToOther()
	n.SetCheckResult("primary", false)
	n.want("after the start period, a move and a demotion", "unhealthy app more=0 suppressed=0 failing=0")
}

// A new process must correct what its predecessor recorded, and must not repeat it.
func TestHealthEventsAfterRestart(t *testing.T) {
	for _, tt := range []struct {
		more int
		want string
	}{
		{0, "healthy a more=0 suppressed=0 failing=1"},
		{1, "healthy a,c more=0 suppressed=0 failing=1"},
	} {
		n := newRecordingNode(t, fsm.Check{Name: "a"}, fsm.Check{Name: "b"}, fsm.Check{Name: "c"})
		earlier := fsm.HealthChange{Node: n.Self.ID, Checks: []string{"a", "b"}, More: tt.more, Failing: 2 + tt.more}
		n.Apply(fsm.Command{Report: &fsm.Report{HealthChanges: []fsm.HealthChange{earlier}}})
		n.checked = 1
		n.SetCheckResult("a", true)
		n.SetCheckResult("b", false)
		n.SetCheckResult("c", true)
		n.want(fmt.Sprintf("after the failure %+v", earlier), tt.want)
	}
}

func TestManyFailuresShareOneEvent(t *testing.T) {
	var checks []fsm.Check
	for name := range strings.SplitSeq("abcdefghijkl", "") {
		checks = append(checks, fsm.Check{Name: name})
	}
	n := newRecordingNode(t, checks...)
	for _, c := range checks {
		n.SetCheckResult(c.Name, false)
	}
	n.want("after 12 failures", "unhealthy a,b,c,d,e,f,g,h more=4 suppressed=0 failing=12")
}

// A flapping health check must be recorded at a bounded rate, and every change must be counted.
func TestFlappingIsRateLimited(t *testing.T) {
	const changes = 61 // in about two minutes
	n := newRecordingNode(t, fsm.Check{Name: "a"})
	for i := range changes {
		n.SetCheckResult("a", i%2 == 1)
		n.run(2 * time.Second)
	}
	n.run(time.Minute)
	if want := 10 + 3; n.proposals > want {
		t.Errorf("the node proposed %d reports in three minutes, want at most %d", n.proposals, want)
	}
	counted := 0
	for _, e := range n.State.HealthEvents {
		counted += 1 + e.Change.Suppressed
	}
	if failing, _ := n.State.RecordedFailures(n.Self.ID); counted != changes || !failing["a"] {
		t.Errorf("the history counts %d changes and ends with the failures %v, want %d and a", counted, failing, changes)
	}
}
