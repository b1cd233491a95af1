package fsm

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

func replaceBy(s *State, groups ...Group) Command {
	d := doc(groups...)
	return Command{Replace: &Replace{Seen: s.Document.Revision, Document: d}}
}

func withHold(g Group) Group {
	g.OnQuorumLoss = QuorumLossHold
	return g
}

// unconfirmedHolderNames returns the names of the nodes for which a group must wait.
func unconfirmedHolderNames(s *State, name string) (by []string) {
	g, _ := s.Document.Group(name)
	for _, h := range s.UnconfirmedHolders(&g, s.Assignments[name].Owner) {
		by = append(by, s.Nodes[h.Node].Name)
	}
	return by
}

// A log below format version 4 does not say who has held a VIP. After the raise, every member
// therefore counts as a possible holder of each VIP with QuorumLossHold.
func TestRaiseListsEveryMemberAsHolder(t *testing.T) {
	t.Parallel()
	old := mustApply(t, formed(t, withHold(web), db), raise(1), assign("web", a, 0))
	s := mustApply(t, old, raise(Level))
	var got []string
	for _, h := range s.HeldOn {
		got = append(got, s.Nodes[h.Node].Name)
		if !slices.Equal(h.Addresses, web.Addrs()) {
			t.Errorf("after the raise, %s may hold %v, want %v", s.Nodes[h.Node].Name, h.Addresses, web.Addrs())
		}
	}
	if want := []string{"n1", "n2"}; !slices.Equal(got, want) {
		t.Errorf("possible holders after a raise from level 1 = %q, want %q", got, want)
	}

	tracked := mustApply(t, old, raise(4))
	for id := range tracked.Nodes {
		tracked = mustApply(t, tracked, Command{LetGo: &LetGo{Node: id, Index: tracked.Index}})
	}
	if got := mustApply(t, tracked, raise(Level)).HeldOn; got != nil {
		t.Errorf("HeldOn after a raise from level 4 = %v, want it to stay empty", got)
	}
}

// TestUnconfirmedHoldList checks that a node is listed from when it loses a VIP that it may hold
// unconfirmed until it acknowledges the loss or is removed.
func TestUnconfirmedHoldList(t *testing.T) {
	t.Parallel()
	start := func() *State {
		s := mustApply(t, formed(t, withHold(web)), raise(4))
		for id := range s.Nodes { // raising the level lists every member
			s = mustApply(t, s, Command{LetGo: &LetGo{Node: id, Index: s.Index}})
		}
		s = mustApply(t, s, assign("web", a, 0))
		if s.HeldOn != nil {
			t.Fatalf("HeldOn before any node has lost a VIP = %v, want nil", s.HeldOn)
		}
		return s
	}
	moved := func(s *State) *State { return mustApply(t, s, assign("web", b, s.Assignments["web"].Epoch)) }
	other := web
	other.Name = "other"
	for _, c := range []struct {
		name  string
		do    func(s *State) *State
		group string
		want  string // the node that the group waits for
	}{
		{"hold is disabled", func(s *State) *State {
			return mustApply(t, s, replaceBy(s, web))
		}, "web", ""},
		{"hold is disabled, then the group moves", func(s *State) *State { return moved(mustApply(t, s, replaceBy(s, web))) }, "web",
			"n1"},
		{"the group moves, then hold is disabled", func(s *State) *State { s = moved(s); return mustApply(t, s, replaceBy(s, web)) },
			"web", "n1"},
		{"the group moves away and back, then hold is disabled", func(s *State) *State {
			s = moved(s)
			s = mustApply(t, s, assign("web", a, s.Assignments["web"].Epoch))
			return mustApply(t, s, replaceBy(s, web))
		}, "web", "n2"},
		{"the VIP moves to a group without hold", func(s *State) *State { return mustApply(t, s, replaceBy(s, other)) },
			"other", "n1"},
		{"the VIP moves to a group with hold", func(s *State) *State {
			return mustApply(t, s, replaceBy(s, withHold(other)))
		}, "other", ""},
		{"the group is deleted and added again", func(s *State) *State {
			s = mustApply(t, s, replaceBy(s, db))
			return mustApply(t, s, replaceBy(s, db, web))
		}, "web", "n1"},
		{"hold is enabled again", func(s *State) *State {
			s = moved(mustApply(t, s, replaceBy(s, web)))
			return mustApply(t, s, replaceBy(s, withHold(web)))
		}, "web", ""},
		{"the node acknowledges only an earlier index", func(s *State) *State {
			s = moved(s)
			s = mustApply(t, s, Command{LetGo: &LetGo{Node: a, Index: s.Index - 1}})
			return mustApply(t, s, replaceBy(s, web))
		}, "web", "n1"},
		{"the node acknowledges the move", func(s *State) *State {
			s = moved(s)
			s = mustApply(t, s, Command{LetGo: &LetGo{Node: a, Index: s.Index}})
			return mustApply(t, s, replaceBy(s, web))
		}, "web", ""},
		{"the node is removed after the move", func(s *State) *State {
			s = mustApply(t, moved(s), Command{Retire: &Retire{Node: a}})
			return mustApply(t, s, replaceBy(s, web))
		}, "web", ""},
		{"the node is removed before the move", func(s *State) *State {
			s = moved(mustApply(t, s, Command{Retire: &Retire{Node: a}}))
			return mustApply(t, s, replaceBy(s, web))
		}, "web", ""},
	} {
		s := c.do(start())
		if got := strings.Join(unconfirmedHolderNames(s, c.group), " "); got != c.want {
			t.Errorf("%s: UnconfirmedHolders(%s) = %q, want %q; HeldOn is %v", c.name, c.group, got, c.want, s.HeldOn)
		}
		g, _ := s.Document.Group(c.group)
		if why := s.WaitReason(&g); c.want != "" && !strings.Contains(why, "`quorate remove "+c.want+" --stopped`") ||
			c.want == "" && why != "" {
			t.Errorf("%s: WaitReason() = %q, want advice to remove the node %q (empty if there is none)",
				c.name, why, c.want)
		}
		if b, err := s.Encode(); err != nil {
			t.Error(err)
		} else if again, err := DecodeState(b); err != nil || strings.Join(unconfirmedHolderNames(again, c.group), " ") != c.want {
			t.Errorf("%s: after a snapshot round trip (error %v), the unconfirmed holders differ, want %q",
				c.name, err, c.want)
		}
	}
}

// TestNoUnconfirmedHoldBelowItsLevel checks that HeldOn stays empty at lower levels, because
// release add7414 would stop at the unknown field.
func TestNoUnconfirmedHoldBelowItsLevel(t *testing.T) {
	t.Parallel()
	s := mustApply(t, formed(t, withHold(web)), raise(1), assign("web", a, 0))
	s = mustApply(t, s, assign("web", b, s.Assignments["web"].Epoch))
	if s = mustApply(t, s, replaceBy(s, web)); s.HeldOn != nil {
		t.Errorf("HeldOn at level %d = %v, want nil", s.Level, s.HeldOn)
	}
}

// TestUnconfirmedHoldsAreBounded checks that configuration changes that keep taking VIPs from an
// unreachable node cannot grow the list without limit.
func TestUnconfirmedHoldsAreBounded(t *testing.T) {
	t.Parallel()
	s := mustApply(t, formed(t, withHold(web)), raise(4), assign("web", a, 0))
	s.HeldOn = nil
	for i := range maxUnconfirmedHolds {
		s.HeldOn = append(s.HeldOn, UnconfirmedHold{
			Node:      a,
			Before:    s.Index,
			Addresses: []netip.Addr{netip.AddrFrom4([4]byte{10, 1, byte(i / 250), byte(i % 250)})},
		})
	}
	if _, err := s.Apply(s.Index+1, 1, replaceBy(s, web)); !errors.Is(err, ErrBadDocument) ||
		!strings.Contains(err.Error(), "quorate remove") {
		t.Errorf("Apply(Replace that grows a full HeldOn) = %v, want ErrBadDocument that advises quorate remove", err)
	}
	// A configuration change that adds no entry succeeds, and a change of owner must never fail.
	mustApply(t, s, replaceBy(s, withHold(web), db), assign("web", b, s.Assignments["web"].Epoch))
}

// TestRetireWhoMayHoldOn covers a node that is assigned a QuorumLossHold group between the request
// to remove it and the log entry. The removal is rejected unless the node's host is stopped.
func TestRetireWhoMayHoldOn(t *testing.T) {
	t.Parallel()
	s := mustApply(t, formed(t, withHold(web)), raise(5))
	for id := range s.Nodes {
		s = mustApply(t, s, Command{LetGo: &LetGo{Node: id, Index: s.Index}})
	}
	s = mustApply(t, s, assign("web", a, 0))
	owns := s
	lost := mustApply(t, s, assign("web", b, s.Assignments["web"].Epoch))
	knows := mustApply(t, lost, Command{LetGo: &LetGo{Node: a, Index: lost.Index}})
	for name, c := range map[string]struct {
		of      *State
		running bool
		refused bool
	}{
		"running owner":                        {owns, true, true},
		"running previous owner":               {lost, true, true},
		"previous owner that has acknowledged": {knows, true, false},
		"stopped owner":                        {owns, false, false},
	} {
		_, err := c.of.Apply(c.of.Index+1, c.of.Term, Command{Retire: &Retire{Node: a, Running: c.running}})
		if errors.Is(err, ErrStale) != c.refused || !c.refused && err != nil {
			t.Errorf("Apply(Retire of a %s) = %v, want ErrStale: %v, and no other error", name, err, c.refused)
		}
	}
}
