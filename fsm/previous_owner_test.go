package fsm

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// TestPlannedPredecessor checks which previous owner may have relayed connections after each change
// of owner.
func TestPlannedPredecessor(t *testing.T) {
	c := InstanceID{3}
	s := formed(t, web)
	for _, step := range []struct {
		to     InstanceID
		reason Reason
		want   InstanceID
	}{
		{a, ReasonFirstOwner, InstanceID{}},
		{b, ReasonMove, a},
		{a, ReasonDrain, b},
		{b, ReasonLost, InstanceID{}}, // a was lost, and b is the owner again
		{a, ReasonMove, b},
		{c, ReasonLost, b},
		{b, ReasonPreempt, c},
		{a, ReasonCheck, c},
		{b, ReasonConfigChanged, a}, // the priority of a is now 0
		{a, ReasonLost, InstanceID{}},
		{c, ReasonCheck, InstanceID{}}, // a's planned move stopped counting when a owned the group again
	} {
		s.Nodes[c] = Node{ID: c, Name: "n3", Role: Member}
		s = mustApply(t, s, Command{
			Assign: &Assign{Group: "web", Owner: step.to, Seen: s.Assignments["web"].Epoch, Reason: step.reason},
		})
		var who InstanceID
		for _, o := range s.PreviousOwners("web") {
			if !o.Lost {
				who = o.Node
				break
			}
		}
		if who != step.want {
			t.Errorf("the source of the planned move in PreviousOwners() after a move to %v with reason %v = %v, want %v",
				step.to, step.reason, who, step.want)
		}
	}
}

// TestPreviousOwners checks the lost owners that precede the source of the last planned move.
func TestPreviousOwners(t *testing.T) {
	c := InstanceID{3}
	s := formed(t, web)
	for _, step := range []struct {
		to     InstanceID
		reason Reason
		want   string
	}{
		{a, ReasonFirstOwner, ""},
		{b, ReasonLost, "n1 lost"},
		{c, ReasonLost, "n2 lost, n1 lost"},
		{a, ReasonCheck, "n2 lost"},
		{b, ReasonMove, "n1"},
		{c, ReasonLost, "n2 lost, n1"},
		{b, ReasonCheck, "n1"},
	} {
		s.Nodes[c] = Node{ID: c, Name: "n3", Role: Member}
		s = mustApply(t, s, Command{
			Assign: &Assign{Group: "web", Owner: step.to, Seen: s.Assignments["web"].Epoch, Reason: step.reason},
		})
		var got []string
		for _, o := range s.PreviousOwners("web") {
			name := s.NameOf(o.Node)
			if o.Lost {
				name += " lost"
			}
			got = append(got, name)
		}
		if strings.Join(got, ", ") != step.want {
			t.Errorf("PreviousOwners() after a move to %s with reason %v = %q, want %q",
				s.NameOf(step.to), step.reason, got, step.want)
		}
	}
}

// TestKeepConnectionsRules checks which settings conflict with keep_connections, and which level it
// requires.
func TestKeepConnectionsRules(t *testing.T) {
	keeps := func(change func(*Group)) Document {
		g := web
		g.KeepFor = time.Minute
		change(&g)
		return doc(g)
	}
	s := formed(t, web)
	for name, d := range map[string]Document{
		"format version 6": keeps(func(*Group) {}),
		"1s to 24h":        keeps(func(g *Group) { g.KeepFor = time.Millisecond }),
		"1s to 1m": keeps(func(g *Group) {
			g.KeepFor = time.Hour
			g.KeepOnFailover = 2 * time.Minute
		}),
		"longer than keep_connections": keeps(func(g *Group) {
			g.KeepFor = 0
			g.KeepOnFailover = time.Second
		}),
		"on_quorum_loss: hold": keeps(func(g *Group) {
			g.KeepOnFailover = time.Second
			g.OnQuorumLoss = QuorumLossHold
		}),
		"reset_connections: false": keeps(func(g *Group) { g.KeepConnections = true }),
		"with vmac": keeps(func(g *Group) {
			g.VMAC = true
			g.VRRP = VRRP{
				ID:        1,
				Version:   3,
				Priority:  254,
				Interval:  time.Second,
				Checksum:  ChecksumAuto,
				Outranked: OutrankedYield,
			}
		}),
		"with announce: bgp": keeps(func(g *Group) { *g = routed(); g.KeepFor = time.Minute }),
	} {
		if err := s.Check(d); !errors.Is(err, ErrBadDocument) || !strings.Contains(err.Error(), name) {
			t.Errorf("Check() = %v, want ErrBadDocument that contains %q", err, name)
		}
	}
	if err := mustApply(t, s, raise(Level)).Check(keeps(func(*Group) {})); err != nil {
		t.Errorf("Check(keep_connections) at the current level = %v, want nil", err)
	}
}
