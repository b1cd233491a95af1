package api

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quorate/quorate/fsm"
)

func TestHealthEventsAreMergedInOrder(t *testing.T) {
	n1 := fsm.InstanceID{1}
	failure := fsm.HealthChange{Node: n1, Checks: []string{"a", "b"}, More: 3, Failing: 5}
	recovery := fsm.HealthChange{Node: n1, Checks: []string{"a"}, Pass: true, Failing: 4, Suppressed: 6}
	st := &fsm.State{
		Level:  fsm.Level,
		Nodes:  map[fsm.InstanceID]fsm.Node{n1: {ID: n1, Name: "n1"}},
		Events: []*fsm.Event{{Index: 3, Kind: fsm.EventDrain, Node: n1}},
		HealthEvents: []fsm.HealthEvent{
			{Index: 1, Change: failure}, {Index: 2, Change: failure}, {Index: 4, Change: recovery},
		},
	}
	var got []string
	for _, e := range EventsAfter(st, 1).Events {
		text := fmt.Sprint(e.Index, " ", e.Kind, " ", e.Node)
		if e.Health != nil {
			text += ": " + e.Health.Message
		}
		got = append(got, text)
	}
	want := []string{
		"2 unhealthy n1: a, b and 3 more",
		"3 drain n1",
		"4 healthy n1: a; 4 others still failing; 6 earlier changes not recorded",
	}
	if !slices.Equal(got, want) {
		t.Errorf("EventsAfter(1) = %q, want %q", got, want)
	}
}
