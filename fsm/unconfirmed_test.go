package fsm

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
)

func replaceBy(s *State, groups ...Group) Command {
	d := doc(groups...)
	return Command{Replace: &Replace{Seen: s.Document.Revision, Document: d}}
}

func holdsOn(g Group) Group {
	g.OnQuorumLoss = QuorumLossHold
	return g
}

// awaited says by name for whom a group waits.
func awaited(s *State, name string) (by []string) {
	g, _ := s.Document.Group(name)
	for _, h := range s.UnconfirmedHolders(&g, s.Assignments[name].Owner) {
		by = append(by, s.Nodes[h.Node].Name)
	}
	return by
}

// TestHeldOnList checks that a node is listed from when it loses a VIP that it may hold unconfirmed
// until it acknowledges the loss or is removed.
func TestHeldOnList(t *testing.T) {
	t.Parallel()
	start := func() *State {
		s := applying(t, formed(t, holdsOn(web)), raise(4))
		for id := range s.Nodes { // all may, before there was a list
			s = applying(t, s, Command{LetGo: &LetGo{Node: id, Index: s.Index}})
		}
		s = applying(t, s, assign("web", a, 0))
		if s.HeldOn != nil {
			t.Fatalf("nobody has lost anything yet: %v", s.HeldOn)
		}
		return s
	}
	moved := func(s *State) *State { return applying(t, s, assign("web", b, s.Assignments["web"].Epoch)) }
	other := web
	other.Name = "other"
	for _, c := range []struct {
		name  string
		do    func(s *State) *State
		group string
		want  string // who is waited for
	}{
		{"the setting is taken from the owner", func(s *State) *State {
			return applying(t, s, replaceBy(s, web))
		}, "web", ""},
		{"and another is named", func(s *State) *State { return moved(applying(t, s, replaceBy(s, web))) }, "web",
			"n1"},
		{"another was named before", func(s *State) *State { s = moved(s); return applying(t, s, replaceBy(s, web)) },
			"web", "n1"},
		{"and the first one is named again", func(s *State) *State {
			s = moved(s)
			s = applying(t, s, assign("web", a, s.Assignments["web"].Epoch))
			return applying(t, s, replaceBy(s, web))
		}, "web", "n2"},
		{"the address goes to a group without it", func(s *State) *State { return applying(t, s, replaceBy(s, other)) },
			"other", "n1"},
		{"and to one with it", func(s *State) *State { return applying(t, s, replaceBy(s, holdsOn(other))) }, "other",
			""},
		{"away, and back by another document", func(s *State) *State {
			s = applying(t, s, replaceBy(s, db))
			return applying(t, s, replaceBy(s, db, web))
		}, "web", "n1"},
		{"the last document is back", func(s *State) *State {
			s = moved(applying(t, s, replaceBy(s, web)))
			return applying(t, s, replaceBy(s, holdsOn(web)))
		}, "web", ""},
		{"it knows of an earlier loss alone", func(s *State) *State {
			s = moved(s)
			s = applying(t, s, Command{LetGo: &LetGo{Node: a, Index: s.Index - 1}})
			return applying(t, s, replaceBy(s, web))
		}, "web", "n1"},
		{"it knows", func(s *State) *State {
			s = moved(s)
			s = applying(t, s, Command{LetGo: &LetGo{Node: a, Index: s.Index}})
			return applying(t, s, replaceBy(s, web))
		}, "web", ""},
		{"it was removed", func(s *State) *State {
			s = applying(t, moved(s), Command{Retire: &Retire{Node: a}})
			return applying(t, s, replaceBy(s, web))
		}, "web", ""},
		{"it was removed first", func(s *State) *State {
			s = moved(applying(t, s, Command{Retire: &Retire{Node: a}}))
			return applying(t, s, replaceBy(s, web))
		}, "web", ""},
	} {
		s := c.do(start())
		if got := strings.Join(awaited(s, c.group), " "); got != c.want {
			t.Errorf("%s: %s waits for %q, want %q; the list is %v", c.name, c.group, got, c.want, s.HeldOn)
		}
		g, _ := s.Document.Group(c.group)
		if why := s.WaitReason(&g); c.want != "" && !strings.Contains(why, "`quorate remove "+c.want+" --stopped`") ||
			c.want == "" && why != "" {
			t.Errorf("%s: people are told %q", c.name, why)
		}
		if b, err := s.Encode(); err != nil {
			t.Error(err)
		} else if again, err := DecodeState(b); err != nil || strings.Join(awaited(again, c.group), " ") != c.want {
			t.Errorf("%s: not in the snapshot: %v", c.name, err)
		}
	}
}

// TestNoHeldOnBelowItsLevel checks that HeldOn stays empty at lower levels, because release add7414
// would stop at the unknown field.
func TestNoHeldOnBelowItsLevel(t *testing.T) {
	t.Parallel()
	s := applying(t, formed(t, holdsOn(web)), raise(1), assign("web", a, 0))
	s = applying(t, s, assign("web", b, s.Assignments["web"].Epoch))
	if s = applying(t, s, replaceBy(s, web)); s.HeldOn != nil {
		t.Errorf("at level %d there is a list: %v", s.Level, s.HeldOn)
	}
}

// TestHeldOnIsBounded checks that configuration changes that keep taking VIPs from an unreachable
// node cannot grow the list without limit.
func TestHeldOnIsBounded(t *testing.T) {
	t.Parallel()
	s := applying(t, formed(t, holdsOn(web)), raise(4), assign("web", a, 0))
	s.HeldOn = nil
	for i := range maxHeldOn {
		s.HeldOn = append(s.HeldOn, UnconfirmedHold{
			Node:      a,
			Before:    s.Index,
			Addresses: []netip.Addr{netip.AddrFrom4([4]byte{10, 1, byte(i / 250), byte(i % 250)})},
		})
	}
	if _, err := s.Apply(s.Index+1, 1, replaceBy(s, web)); !errors.Is(err, ErrBadDocument) ||
		!strings.Contains(err.Error(), "quorate remove") {
		t.Errorf("one more: %v", err)
	}
	applying(t, s, replaceBy(s, holdsOn(web), db), assign("web", b, s.Assignments["web"].Epoch)) // which adds nothing, and what must never fail
}

// TestRetireWhoMayHoldOn covers a node that is assigned a QuorumLossHold group between the request
// to remove it and the log entry. The removal is rejected unless the node's host is stopped.
func TestRetireWhoMayHoldOn(t *testing.T) {
	t.Parallel()
	s := applying(t, formed(t, holdsOn(web)), raise(5))
	for id := range s.Nodes {
		s = applying(t, s, Command{LetGo: &LetGo{Node: id, Index: s.Index}})
	}
	s = applying(t, s, assign("web", a, 0))
	owns := s
	lost := applying(t, s, assign("web", b, s.Assignments["web"].Epoch))
	knows := applying(t, lost, Command{LetGo: &LetGo{Node: a, Index: lost.Index}})
	for name, c := range map[string]struct {
		of      *State
		running bool
		refused bool
	}{
		"the owner":            {owns, true, true},
		"who has just lost it": {lost, true, true},
		"who knows that":       {knows, true, false},
		"the host is off":      {owns, false, false},
	} {
		_, err := c.of.Apply(c.of.Index+1, c.of.Term, Command{Retire: &Retire{Node: a, Running: c.running}})
		if errors.Is(err, ErrStale) != c.refused || !c.refused && err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
