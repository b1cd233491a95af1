package fsm

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func healthReport(changes ...HealthChange) Command {
	return Command{Report: &Report{HealthChanges: changes}}
}

// Health events must stay within their own limit, and must leave the other events alone.
func TestHealthHistoryIsBounded(t *testing.T) {
	sc := newScene(t, 2, doc(group("web", "10.0.0.1/24"))).on("web=n1 web=n2", ReasonMove)
	events := sc.s.Events
	change := HealthChange{Node: sc.id("n1"), Checks: slices.Repeat([]string{strings.Repeat("x", 100)}, 20)}
	for range HistoryLength + 1 {
		change.ID++
		sc.do(healthReport(change))
	}
	if !reflect.DeepEqual(sc.s.Events, events) {
		t.Errorf("the history has %d other events after many health events, want the same %d as before",
			len(sc.s.Events), len(events))
	}
	if got := len(sc.s.HealthEvents); got != HealthHistoryLength {
		t.Fatalf("len(HealthEvents) = %d, want %d", got, HealthHistoryLength)
	}
	last := sc.s.HealthEvents[HealthHistoryLength-1].Change
	if last.ID != change.ID || len(last.Checks) != MaxNamedChecks || len(last.Checks[0]) != maxWhyLen {
		t.Errorf("last health change = %+v, want ID %d and %d names of %d bytes",
			last, change.ID, MaxNamedChecks, maxWhyLen)
	}
}

func TestHealthChangeIsRecordedOnce(t *testing.T) {
	sc := newScene(t, 1, doc(group("web", "10.0.0.1/24")))
	report := healthReport(
		HealthChange{Node: sc.id("n1"), ID: 1, Checks: []string{"a"}, Pass: true},
		HealthChange{Node: sc.id("n1"), ID: 1, Checks: []string{"b"}})
	s := mustApply(t, sc.s, report, report, healthReport(HealthChange{Node: InstanceID{99}, ID: 2}))
	if got := s.HealthEvents; len(got) != 2 || got[0].Kind() != EventHealthy || got[1].Kind() != EventUnhealthy {
		t.Errorf("HealthEvents after a retry and a report of an unknown node = %+v, want a recovery and a failure",
			got)
	}
}

func TestRecordedFailures(t *testing.T) {
	sc := newScene(t, 2, doc(group("web", "10.0.0.1/24")))
	n1 := sc.id("n1")
	for i, step := range []struct {
		change   HealthChange
		want     []string
		complete bool
	}{
		{HealthChange{Node: n1, Checks: []string{"a", "b"}, Failing: 2}, []string{"a", "b"}, true},
		{HealthChange{Node: sc.id("n2"), Checks: []string{"a"}, Pass: true}, []string{"a", "b"}, true},
		{HealthChange{Node: n1, Checks: []string{"a"}, Pass: true, Failing: 1}, []string{"b"}, true},
		{HealthChange{Node: n1, Checks: []string{"c"}, More: 5, Failing: 7}, []string{"c"}, false},
		{HealthChange{Node: n1, Checks: []string{"b"}, More: 6, Pass: true}, nil, true},
	} {
		step.change.ID = uint64(i)
		sc.do(healthReport(step.change))
		failing, complete := sc.s.RecordedFailures(n1)
		if got := slices.Sorted(maps.Keys(failing)); !slices.Equal(got, step.want) || complete != step.complete {
			t.Errorf("RecordedFailures() after %+v = %v, %t; want %v, %t",
				step.change, got, complete, step.want, step.complete)
		}
	}
}
