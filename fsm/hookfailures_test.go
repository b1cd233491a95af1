package fsm

import (
	"slices"
	"strings"
	"testing"
)

func TestHookFailures(t *testing.T) {
	s := applying(t, formed(t, web), Command{Assign: &Assign{Group: "web", Owner: a, Reason: ReasonFirst}})
	failed := map[string]string{"web": "exit status 1"}
	succeeded := map[string]string{"web": ""}
	if r := s.ReportHooks(a, failed); r != nil {
		t.Errorf("below format version 7: got %+v", r)
	}
	s = applying(t, s, Command{Raise: &Raise{Level: 7}})
	if s.ReportHooks(a, succeeded) != nil || s.ReportHooks(b, failed) != nil {
		t.Error("reported a first success, or a failure on a node that is not the owner")
	}

	failure := Command{Report: s.ReportHooks(a, failed)}
	before := s
	s = applying(t, s, failure, failure)
	if got := s.HookFailure("web"); got != "exit status 1" || before.HookFailure("web") != "" {
		t.Errorf("got %q after the report, and %q in the earlier state", got, before.HookFailure("web"))
	}
	if r := s.ReportHooks(a, map[string]string{"web": "exit status 2"}); r != nil {
		t.Errorf("reported a repeated failure: %+v", r)
	}

	move := Command{Assign: &Assign{Group: "web", Owner: b, Seen: s.Assignments["web"].Epoch, Reason: ReasonMove}}
	if moved := applying(t, s, move, failure); moved.HookFailure("web") != "" || moved.HookFailures != nil {
		t.Errorf("the previous owner's failure outlived the move: %+v", moved.HookFailures)
	}

	s = applying(t, s, Command{Report: s.ReportHooks(a, succeeded)})
	var kinds []string
	for _, e := range s.EventsAfter(before.Index) {
		kinds = append(kinds, e.Kind.String())
	}
	if s.HookFailure("web") != "" || !slices.Equal(kinds, []string{"hook-failed", "hook-succeeded"}) {
		t.Errorf("after a success: failure %q, events %v", s.HookFailure("web"), kinds)
	}

	s = applying(t, s, Command{Report: s.ReportHooks(a, map[string]string{"web": strings.Repeat("x", 1000)})})
	if got := len(s.HookFailure("web")); got != maxHookErrorLen {
		t.Errorf("stored an error of %d bytes, want %d", got, maxHookErrorLen)
	}
}
