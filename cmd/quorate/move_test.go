package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/nodestatus"
)

// assign is a move that is committed: the owner is named, and nobody is open.
func assign(s *nodestatus.Status, _, node string) error {
	v := &s.VIPs[0]
	v.Owner = node
	v.Epoch = 18
	v.Open = false
	v.State = "backup"
	v.Reason = "move"
	if node == s.Node {
		v.State = "waiting"
	}
	return nil
}

func same(*nodestatus.Status) {}

func TestMove(t *testing.T) {
	open := func(s *nodestatus.Status) { s.VIPs[0].Open = true }
	for name, tc := range map[string]struct {
		state func(*nodestatus.Status)
		move  func(*nodestatus.Status, string, string) error
		next  []func(*nodestatus.Status)
		over  bool // the time that it is given
		args  []string
	}{
		"move": {move: assign, next: []func(*nodestatus.Status){same, same, same, open}, args: []string{"web", "n2"}},
		"move-here": {
			state: func(s *nodestatus.Status) { s.VIPs[0].Owner = "n2" },
			move: func(s *nodestatus.Status, _, node string) error {
				err := assign(s, "", node)
				s.VIPs[0].Open = true // the old owner's last word
				return err
			},
			next: []func(*nodestatus.Status){same, same, func(s *nodestatus.Status) { s.VIPs[0].State = "active" }},
			args: []string{"web", "n1"},
		},
		"move-first": {
			state: func(s *nodestatus.Status) {
				s.VIPs[0].Owner = ""
				s.VIPs[0].Epoch = 0
			},
			move: assign, next: []func(*nodestatus.Status){same, open}, args: []string{"web", "n2"},
		},
		"move-refused": {
			move: func(*nodestatus.Status, string, string) error {
				return errors.New("node n3 is a witness and never holds a VIP")
			},
			args: []string{"web", "n3"},
		},
		"move-not-open": {
			move: assign,
			next: []func(*nodestatus.Status){same, func(s *nodestatus.Status) { s.VIPs[0].Problem = "no carrier" }},
			over: true,
			args: []string{"web", "n2"},
		},
		"move-went-on": {
			move: assign,
			next: []func(*nodestatus.Status){same, same, func(s *nodestatus.Status) {
				s.VIPs[0].Owner = "n1"
				s.VIPs[0].Epoch = 19
				s.VIPs[0].Reason = "not-open"
			}},
			args: []string{"web", "n2"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := &fakeAgent{state: formed(), move: tc.move, next: tc.next}
			if tc.state != nil {
				tc.state(&f.state)
			}
			ctx := t.Context()
			if tc.over {
				ctx = f.timeIsOver(t)
			}
			dir, socket := startDaemon(t, f)
			goldenIn(ctx, t, name, dir, append([]string{"move", "--socket", socket}, tc.args...)...)
		})
	}
}

// TestTimeout checks that a command returns once --timeout expires, regardless of the daemon's
// responses so far.
func TestTimeout(t *testing.T) {
	_, silent := answering(t, "")
	_, busy := startDaemon(t, &fakeAgent{state: formed(), Admin: &adminCommand{}})
	for args, want := range map[string]string{
		"move web n2 --timeout 20ms --socket " +
			silent: "move web to n2: no response within 20ms; the move may still happen",
		"drain n1 --timeout 20ms --socket " + busy: "n1 is drained, but ",
		"drain n1 --timeout 1ns --socket " + busy:  "n1 is drained, but the daemon did not confirm within 1ns",
	} {
		if code, _, stderr := quorate(t, strings.Fields(args)...); code != exitFailed ||
			!strings.Contains(stderr, want) {
			t.Errorf("%s: exit %d, %q, want %q", args, code, stderr, want)
		}
	}
}
