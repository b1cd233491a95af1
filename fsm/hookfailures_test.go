package fsm

import (
	"slices"
	"strings"
	"testing"
)

func TestHookFailures(t *testing.T) {
	s := mustApply(t, formed(t, web), Command{Assign: &Assign{Group: "web", Owner: a, Reason: ReasonFirstOwner}})
	failed := map[string]string{"web": "exit status 1"}
	succeeded := map[string]string{"web": ""}
	if r := s.NewHookReport(a, failed); r != nil {
		t.Errorf("NewHookReport() below format version 7 = %+v, want nil", r)
	}
	s = mustApply(t, s, Command{Raise: &Raise{Level: 7}})
	if s.NewHookReport(a, succeeded) != nil || s.NewHookReport(b, failed) != nil {
		t.Errorf("NewHookReport() = %+v for a first success and %+v for a failure on a standby, want nil for both",
			s.NewHookReport(a, succeeded), s.NewHookReport(b, failed))
	}

	failure := Command{Report: s.NewHookReport(a, failed)}
	before := s
	s = mustApply(t, s, failure, failure)
	if got := s.HookFailure("web"); got != "exit status 1" || before.HookFailure("web") != "" {
		t.Errorf("HookFailure() = %q after the report and %q in the earlier state, want \"exit status 1\" and \"\"",
			got, before.HookFailure("web"))
	}
	if r := s.NewHookReport(a, map[string]string{"web": "exit status 2"}); r != nil {
		t.Errorf("NewHookReport(repeated failure) = %+v, want nil", r)
	}

	move := Command{Assign: &Assign{Group: "web", Owner: b, Seen: s.Assignments["web"].Epoch, Reason: ReasonMove}}
	if moved := mustApply(t, s, move, failure); moved.HookFailure("web") != "" || moved.HookFailures != nil {
		t.Errorf("HookFailures after the group moved = %+v, want nil", moved.HookFailures)
	}

	s = mustApply(t, s, Command{Report: s.NewHookReport(a, succeeded)})
	var kinds []string
	for _, e := range s.EventsAfter(before.Index) {
		kinds = append(kinds, e.Kind.String())
	}
	if s.HookFailure("web") != "" || !slices.Equal(kinds, []string{"hook-failed", "hook-succeeded"}) {
		t.Errorf("after a success, HookFailure() = %q and the events are %v; want \"\" and [hook-failed hook-succeeded]",
			s.HookFailure("web"), kinds)
	}

	s = mustApply(t, s, Command{Report: s.NewHookReport(a, map[string]string{"web": strings.Repeat("x", 1000)})})
	if got := len(s.HookFailure("web")); got != maxHookErrorLen {
		t.Errorf("stored hook error has %d bytes, want it truncated to %d", got, maxHookErrorLen)
	}
}
