package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/nodestatus"
)

// commitMove simulates a committed move: the group has a new owner, which does not serve it yet.
func commitMove(s *nodestatus.Status, _, node string) error {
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

func noChange(*nodestatus.Status) {}

func TestMove(t *testing.T) {
	open := func(s *nodestatus.Status) { s.VIPs[0].Open = true }
	for name, tc := range map[string]struct {
		state    func(*nodestatus.Status)
		move     func(*nodestatus.Status, string, string) error
		next     []func(*nodestatus.Status)
		timesOut bool
		args     []string
	}{
		"move": {
			move: commitMove,
			next: []func(*nodestatus.Status){noChange, noChange, noChange, open},
			args: []string{"web", "n2"},
		},
		"move-here": {
			state: func(s *nodestatus.Status) { s.VIPs[0].Owner = "n2" },
			move: func(s *nodestatus.Status, _, node string) error {
				err := commitMove(s, "", node)
				s.VIPs[0].Open = true // stale report from the previous owner
				return err
			},
			next: []func(*nodestatus.Status){noChange, noChange, func(s *nodestatus.Status) { s.VIPs[0].State = "active" }},
			args: []string{"web", "n1"},
		},
		"move-first": {
			state: func(s *nodestatus.Status) {
				s.VIPs[0].Owner = ""
				s.VIPs[0].Epoch = 0
			},
			move: commitMove,
			next: []func(*nodestatus.Status){noChange, open},
			args: []string{"web", "n2"},
		},
		"move-refused": {
			move: func(*nodestatus.Status, string, string) error {
				return errors.New("node n3 is a witness and never holds a VIP")
			},
			args: []string{"web", "n3"},
		},
		"move-not-open": {
			move:     commitMove,
			next:     []func(*nodestatus.Status){noChange, func(s *nodestatus.Status) { s.VIPs[0].Problem = "no carrier" }},
			timesOut: true,
			args:     []string{"web", "n2"},
		},
		"move-went-on": {
			move: commitMove,
			next: []func(*nodestatus.Status){noChange, noChange, func(s *nodestatus.Status) {
				s.VIPs[0].Owner = "n1"
				s.VIPs[0].Epoch = 19
				s.VIPs[0].Reason = "not-open"
			}},
			args: []string{"web", "n2"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := &fakeAgent{state: healthyStatus(), move: tc.move, next: tc.next}
			if tc.state != nil {
				tc.state(&f.state)
			}
			ctx := t.Context()
			if tc.timesOut {
				ctx = f.timeoutContext(t)
			}
			dir, socket := startDaemon(t, f)
			goldenIn(ctx, t, name, dir, append([]string{"move", "--socket", socket}, tc.args...)...)
		})
	}
}

// TestTimeout checks that a command returns once --timeout expires, regardless of the daemon's
// responses so far.
func TestTimeout(t *testing.T) {
	_, silent := serveRawResponse(t, "")
	_, busy := startDaemon(t, &fakeAgent{state: healthyStatus(), Admin: &fakeAdmin{}})
	for args, want := range map[string]string{
		"move web n2 --timeout 20ms --socket " + silent: "move web to n2: no response within 20ms; " +
			"the move may still happen",
		"drain n1 --timeout 20ms --socket " + busy: "n1 is drained, but ",
		"drain n1 --timeout 1ns --socket " + busy:  "n1 is drained, but the daemon did not confirm within 1ns",
	} {
		code, _, stderr := quorate(t, strings.Fields(args)...)
		if code != exitFailed || !strings.Contains(stderr, want) {
			t.Errorf("quorate %s: exit %d, stderr %q; want exit 1 and %q", args, code, stderr, want)
		}
	}
}
