package leader

import (
	"net/netip"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// After fsm.Place proposed no moves, it must not be called again until the state or the view
// changes.
func TestNoopPlacementIsCached(t *testing.T) {
	a, b := fsm.InstanceID{1}, fsm.InstanceID{2}
	state := func(drained bool) *fsm.State {
		return &fsm.State{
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
	view := func(alive bool) fsm.View {
		return fsm.View{Leader: b, Nodes: map[fsm.InstanceID]fsm.NodeView{a: {Alive: alive}, b: {Alive: true}}}
	}
	d := New(core.NewNodeState(core.Config{}))
	for _, step := range []struct {
		what  string
		state *fsm.State
		view  fsm.View
		moves int
	}{
		{"all is well", state(false), view(true), 0},
		{"the owner is lost", nil, view(false), 1},
		{"it is still lost", nil, view(false), 1},
		{"it is back", nil, view(true), 0},
		{"nothing happens", nil, view(true), 0},
		{"it is drained", state(true), view(true), 1},
	} {
		if step.state != nil {
			d.shared.State = step.state
		}
		if got := d.place(step.view); len(got) != step.moves {
			t.Errorf("%s: %d moves, want %d", step.what, len(got), step.moves)
		}
	}
}
