package placement

import (
	"net/netip"
	"testing"

	"github.com/quorate/quorate/fsm"
)

// The planner must not reuse a result after the state or the view has changed.
func TestPlannerNoticesChanges(t *testing.T) {
	a, b := fsm.InstanceID{1}, fsm.InstanceID{2}
	state := func(drained bool) *fsm.State {
		return &fsm.State{
			Level: fsm.Level,
			Nodes: map[fsm.InstanceID]fsm.Node{
				a: {ID: a, Name: "a", Role: fsm.Member},
				b: {ID: b, Name: "b", Role: fsm.Member},
			},
			Document: fsm.Document{
				Groups: []fsm.Group{{Name: "web", Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.200/24")}}},
			},
			Assignments: map[string]fsm.Assignment{"web": {Owner: a, Epoch: 1}},
			Drained:     map[fsm.InstanceID]bool{a: drained},
		}
	}
	view := func(alive bool) fsm.PlacementView {
		return fsm.PlacementView{Leader: b, Nodes: map[fsm.InstanceID]fsm.NodeView{a: {Alive: alive}, b: {Alive: true}}}
	}
	var p Planner
	var current *fsm.State
	for _, step := range []struct {
		name  string
		state *fsm.State
		view  fsm.PlacementView
		moves int
	}{
		{"all nodes are healthy", state(false), view(true), 0},
		{"the owner is lost", nil, view(false), 1},
		{"the owner is still lost", nil, view(false), 1},
		{"the owner is back", nil, view(true), 0},
		{"nothing has changed", nil, view(true), 0},
		{"the owner is drained", state(true), view(true), 1},
	} {
		if step.state != nil {
			current = step.state
		}
		if got := p.place(current, step.view); len(got) != step.moves {
			t.Errorf("%s: place() returned %d moves, want %d", step.name, len(got), step.moves)
		}
	}
}
