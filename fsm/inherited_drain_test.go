package fsm

import (
	"net/netip"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestSuccessorInheritsDrain takes a snapshot between the removal of a node and the next join.
func TestSuccessorInheritsDrain(t *testing.T) {
	old := node(a, "n1", Member)
	elsewhere := netip.MustParseAddrPort("192.0.2.1:7950")
	successor := InstanceID{7}
	for name, tc := range map[string]struct {
		drained, keepDrain bool
		joins              Node
		want               bool
	}{
		"the same name":             {true, true, Node{successor, "n1", elsewhere, Member}, true},
		"the same address":          {true, true, Node{successor, "n7", old.Address, Member}, true},
		"another name and address":  {true, true, Node{successor, "n7", elsewhere, Member}, false},
		"another role":              {true, true, Node{successor, "n1", old.Address, Witness}, false},
		"an undrained predecessor":  {false, true, Node{successor, "n1", old.Address, Member}, false},
		"a removal by the operator": {true, false, Node{successor, "n1", old.Address, Member}, false},
	} {
		s := mustApply(t, formed(t, web), Command{Raise: &Raise{Level: Level}}, drain(a, tc.drained),
			Command{Retire: &Retire{Node: a, KeepDrain: tc.keepDrain}})
		s = must.Get(DecodeState(must.Get(s.Encode())(t)))(t)
		s = mustApply(t, s, Command{Enrol: &Enrol{tc.joins}})
		lastEvent := s.Events[len(s.Events)-1]
		if got := s.Drained[successor]; got != tc.want || (lastEvent.Kind == EventDrain) != tc.want {
			t.Errorf("%s: the new node is drained = %v, and the last event is %v; want drained = %v, with its event",
				name, got, lastEvent.Kind, tc.want)
		}
	}
}

// TestDrainIsInheritedOnce checks that an undrain of the successor is final.
func TestDrainIsInheritedOnce(t *testing.T) {
	second := node(InstanceID{7}, "n1", Member)
	third := node(InstanceID{8}, "n1", Member)
	s := mustApply(t, formed(t, web), drain(a, true), Command{Retire: &Retire{Node: a, KeepDrain: true}})
	before := s
	s = mustApply(t, s, Command{Enrol: &Enrol{second}}, drain(second.ID, false), Command{Enrol: &Enrol{second}},
		Command{Retire: &Retire{Node: second.ID, KeepDrain: true}}, Command{Enrol: &Enrol{third}})
	if s.Drained != nil || s.PendingDrains != nil {
		t.Errorf("after an undrain and another replacement: Drained = %v, PendingDrains = %v; want neither",
			s.Drained, s.PendingDrains)
	}
	if !before.PendingDrains[a] || before.Drained != nil {
		t.Error("the join modified the earlier state, want it unchanged")
	}
}
