package fsm

import (
	"fmt"
	"slices"
	"testing"
)

func nodeHookReport(results ...NodeHookResult) Command {
	return Command{Report: &Report{NodeHooks: results}}
}

func TestStopHookFailures(t *testing.T) {
	failure := NodeHookResult{Group: "web", Node: b, Hook: "backup", Error: "exit status 1"}
	success := NodeHookResult{Group: "web", Node: b, Hook: "backup"}
	s := mustApply(t, formed(t, web), Command{Raise: &Raise{Level: 7}})
	if got := s.UnrecordedHookResults([]NodeHookResult{failure}); got != nil {
		t.Errorf("UnrecordedHookResults() below format version 8 = %+v, want none", got)
	}
	before := mustApply(t, s, Command{Raise: &Raise{Level: 8}})
	if got := before.UnrecordedHookResults([]NodeHookResult{success, failure}); !slices.Equal(got,
		[]NodeHookResult{failure}) {
		t.Errorf("UnrecordedHookResults(a success and a failure) = %+v, want only the failure", got)
	}
	failed := mustApply(t, before, nodeHookReport(failure), nodeHookReport(failure))
	for name, c := range map[string]Command{
		"a success":                 nodeHookReport(success),
		"the removal of the node":   {Retire: &Retire{Node: b}},
		"the deletion of the group": {Replace: &Replace{Seen: 1, Document: doc()}},
	} {
		if got := mustApply(t, failed, c).StopFailures; got != nil {
			t.Errorf("StopFailures after %s = %+v, want nil", name, got)
		}
	}
	if got := failed.StopHookFailures("web"); !slices.Equal(got, []NodeHookResult{failure}) ||
		before.StopFailures != nil {
		t.Errorf("failures after the report = %+v, and in the earlier state %+v; want %+v and none",
			got, before.StopFailures, failure)
	}

	startFailure := NodeHookResult{Group: "web", Node: a, Hook: "before_active", Error: "exit status 2"}
	s = mustApply(t, failed, nodeHookReport(success, success, startFailure))
	var got []string
	for _, e := range s.EventsAfter(before.Index) {
		got = append(got, fmt.Sprint(e.Kind, " ", e.Hook, " ", s.NameOf(e.Node)))
	}
	want := []string{"hook-failed backup n2", "hook-succeeded backup n2", "hook-failed before_active n1"}
	if !slices.Equal(got, want) || s.StopFailures != nil {
		t.Errorf("events = %q and StopFailures = %+v, want %q and none", got, s.StopFailures, want)
	}
}

// A node must stop proposing its failure once the record is full.
func TestStopFailuresAreLimited(t *testing.T) {
	s := mustApply(t, formed(t, web), Command{Raise: &Raise{Level: 8}})
	s.StopFailures = make([]NodeHookResult, maxStopFailures)
	failure := NodeHookResult{Group: "web", Node: b, Hook: "fault", Error: "exit status 1"}
	if got := s.UnrecordedHookResults([]NodeHookResult{failure}); got != nil {
		t.Errorf("UnrecordedHookResults() with a full record = %+v, want none", got)
	}
	if got := len(mustApply(t, s, nodeHookReport(failure)).StopFailures); got != maxStopFailures {
		t.Errorf("len(StopFailures) after a report to a full record = %d, want %d", got, maxStopFailures)
	}
}

func TestRecentOwners(t *testing.T) {
	s := formed(t, web)
	moveTo := func(id InstanceID) { s = mustApply(t, s, assign("web", id, s.Assignments["web"].Epoch)) }
	bringUp := func() { s = mustApply(t, s, report(TakeoverTiming{Group: "web", Epoch: s.Assignments["web"].Epoch})) }
	want := func(when string, owners ...InstanceID) {
		t.Helper()
		if got := s.RecentOwners("web"); !slices.Equal(got, owners) {
			t.Errorf("%s: RecentOwners(web) = %v, want %v", when, got, owners)
		}
	}
	s = mustApply(t, s, Command{Assign: &Assign{Group: "web", Owner: a, Reason: ReasonFirstOwner}})
	want("for the first owner")
	bringUp()
	moveTo(b)
	want("after one move", a)
	moveTo(w)
	want("after a second move, before the group came up", b, a)
	bringUp()
	want("after the group came up")
	moveTo(a)
	want("after a further move", w)
	s.Events = nil
	want("without a history", b, w)
}
