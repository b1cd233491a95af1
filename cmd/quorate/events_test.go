package main

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/tests/testutil/syncbuf"
)

// An eventsAdmin is an api.Admin that implements only Events.
type eventsAdmin struct {
	api.Admin
	events func(after uint64) (api.Events, error)
}

func (a *eventsAdmin) Events(after uint64) (api.Events, error) { return a.events(after) }

func number(ms float64) *float64 { return &ms }

func phases(detected, elected, waited, bound, announced float64) *api.Phases {
	return &api.Phases{
		DetectedMS:  detected,
		ElectedMS:   elected,
		WaitedMS:    &waited,
		BoundMS:     &bound,
		AnnouncedMS: &announced,
	}
}

// sampleEvents returns one event of each kind.
func sampleEvents() []api.Event {
	at := func(second int) time.Time { return time.Date(2025, 11, 22, 21, 54, second, 512_000_000, time.Local) }
	return []api.Event{
		{Index: 2, At: at(0), Kind: "formed", Revision: 1},
		{Index: 3, At: at(1), Kind: "leader", Node: "n1", Term: 2},
		{
			Index:   4,
			Updated: 5,
			At:      at(2),
			Kind:    "owner",
			Group:   "web",
			To:      "n1",
			Reason:  "first",
			Phases:  phases(0, 0, 12.25, 0.04, 0.3),
		},
		{Index: 6, Updated: 8, At: at(3), Kind: "owner", Group: "web", From: "n1", To: "n2", Reason: "owner-lost",
			Phases: phases(250.4, 38, 20, 6, 4), OutageMS: number(318.4)},
		{
			Index:  9,
			At:     at(4),
			Kind:   "owner",
			Group:  "database",
			From:   "n2",
			To:     "n3",
			Reason: "not-open",
			Phases: &api.Phases{DetectedMS: 751.2, ElectedMS: 8},
		},
		{Index: 10, At: at(5), Kind: "owner", Group: "database", From: "n3", Reason: "all-fail"},
		{
			Index:    11,
			Updated:  12,
			At:       at(50),
			Kind:     "owner",
			Group:    "database",
			To:       "n2",
			Reason:   "restore",
			Phases:   phases(0, 0, 3, 2, 1),
			OutageMS: number(45_006),
		},
		{Index: 13, At: at(51), Kind: "document", Revision: 2, By: "root@n1"},
		{Index: 13, At: at(51), Kind: "owner", Group: "web", From: "n2", To: "n2", Reason: "document"},
		{Index: 14, At: at(52), Kind: "drain", Node: "n3", By: "root@n1"},
		{Index: 15, At: at(53), Kind: "undrain", Node: "n3", By: "root@n1"},
		{Index: 16, At: at(54), Kind: "joined", Node: "n4"},
		{Index: 17, At: at(55), Kind: "changed", Node: "n4"},
		{Index: 18, At: at(56), Kind: "removed", Node: "n4", By: "root@n2"},
		{
			Index:    18,
			At:       at(57),
			Kind:     "reopened",
			Group:    "web",
			To:       "n1",
			Reason:   "lease-expired",
			OutageMS: number(5203.4),
		},
		{Index: 19, At: at(57), Kind: "something-newer", Node: "n1"},
	}
}

func eventsAfter(after uint64, index uint64, all []api.Event) api.Events {
	out := api.Events{Index: index, Events: []api.Event{}}
	for _, e := range all {
		if max(e.Index, e.Updated) > after {
			out.Events = append(out.Events, e)
		}
	}
	return out
}

func TestEventsCommand(t *testing.T) {
	dir, socket := startDaemon(t, &fakeAgent{
		Admin: &eventsAdmin{events: func(after uint64) (api.Events, error) {
			return eventsAfter(after, 19, sampleEvents()), nil
		}},
	})
	golden(t, "events", dir, "events", "--socket", socket)
	golden(t, "events-last", dir, "events", "--socket", socket, "-n", "3", "--group", "web")
	t.Setenv("COLUMNS", "80")
	golden(t, "events-80", dir, "events", "--socket", socket)
	t.Setenv("COLUMNS", "40")
	golden(t, "events-40", dir, "events", "--socket", socket, "-n", "3", "--group", "web")
	t.Setenv("COLUMNS", "")
	golden(t, "events-since", dir, "events", "--socket", socket, "--since", "1h")
	code, stdout, stderr := quorate(t, "events", "--socket", socket, "--group", "database", "--json", "-n", "1")
	want := `"group": "database",
      "to": "n2",
      "reason": "restore",
      "phases": {
        "detected_ms": 0,
        "elected_ms": 0,
        "waited_ms": 3,
        "bound_ms": 2,
        "announced_ms": 1
      },
      "outage_ms": 45006`
	if code != exitOK || stderr != "" || !strings.Contains(stdout, want) || strings.Contains(stdout, `"index": 10`) {
		t.Errorf("events --json -n 1: exit %d, output:\n%s%s\nwant exit 0, empty stderr and only the last event, with\n%s",
			code, stdout, stderr, want)
	}
	code, _, stderr = quorate(t, "events", "-n", "-1", "--socket", socket)
	if code != exitUsage || !strings.Contains(stderr, "must not be negative") {
		t.Errorf("events -n -1: exit %d, stderr %q; want exit 2 and \"must not be negative\"", code, stderr)
	}
}

// followEventLines runs events -f against a daemon that fails once, interrupts it after the last
// event, and returns the lines that it printed.
func followEventLines(t *testing.T, flags ...string) []string {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var mu sync.Mutex
	requests := 0
	failures := 0
	agent := &eventsAdmin{events: func(after uint64) (api.Events, error) {
		mu.Lock()
		defer mu.Unlock()
		requests++
		switch {
		case requests == 1:
			return eventsAfter(after, 5, sampleEvents()[:3]), nil
		case failures == 0:
			failures++
			return api.Events{}, errors.New("restarting")
		case after != 5 && after != 19:
			t.Errorf("events -f requested the events after index %d, want 5 or 19", after)
		case after == 19:
			cancel()
		}
		return eventsAfter(after, 19, sampleEvents()), nil
	}}
	_, socket := startDaemon(t, &fakeAgent{Admin: agent})
	var out, stderr syncbuf.Buffer
	args := append([]string{"events", "-f", "-n", "1", "--socket", socket, "--group", "web"}, flags...)
	if code := execute(ctx, args, &out, &stderr); code != exitOK {
		t.Errorf("events -f after an interrupt: exit %d, want 0", code)
	}
	if got, want := stderr.String(), "quorate: events: restarting; retrying\n"; got != want {
		t.Errorf("events -f: stderr = %q, want %q", got, want)
	}
	return strings.Split(strings.TrimSpace(out.String()), "\n")
}

// TestEventsFollow checks that -f resumes at the same index when a failed daemon responds again,
// and exits when it is interrupted.
func TestEventsFollow(t *testing.T) {
	lines := followEventLines(t)
	if len(lines) != 4 || !strings.Contains(lines[0], "nobody → n1") || !strings.Contains(lines[1], "n1 → n2") ||
		!strings.Contains(lines[2], "stays on n2") {
		t.Errorf("events -f printed %q, want 4 lines, of which the first three say nobody → n1, n1 → n2 and stays on n2",
			lines)
	}
	lines = followEventLines(t, "--json")
	if len(lines) != 4 || slices.ContainsFunc(lines, func(l string) bool { return !json.Valid([]byte(l)) }) {
		t.Errorf("events -f --json printed %q, want 4 lines of valid JSON", lines)
	}
}

// TestHealthEventsHideNoFailover checks the limit on the number of events after a health check has
// flapped.
func TestHealthEventsHideNoFailover(t *testing.T) {
	history := []api.Event{{Index: 1, At: time.Now().Add(-36 * time.Hour), Kind: "owner", OutageMS: number(300)}}
	for i := range 30 {
		history = append(history, api.Event{Index: uint64(2 + i), At: time.Now(), Kind: []string{"unhealthy", "healthy"}[i%2]})
	}
	_, socket := startDaemon(t, &fakeAgent{
		Admin: &eventsAdmin{events: func(after uint64) (api.Events, error) { return eventsAfter(after, 31, history), nil }},
	})
	for _, tc := range []struct {
		flags      []string
		count      int
		firstIndex uint64
	}{
		{nil, 21, 1},
		{[]string{"--since", "2d"}, 21, 1},
		{[]string{"--since", "1d"}, 20, 12},
		{[]string{"-n", "3"}, 3, 29},
		{[]string{"-n", "0"}, 31, 1},
	} {
		_, stdout, stderr := quorate(t, append([]string{"events", "--json", "--socket", socket}, tc.flags...)...)
		var got api.Events
		if err := json.Unmarshal([]byte(stdout), &got); err != nil {
			t.Fatalf("events %q printed no JSON: %v; stderr: %s", tc.flags, err, stderr)
		}
		if len(got.Events) != tc.count || got.Events[0].Index != tc.firstIndex {
			t.Errorf("events %q = %+v, want %d events from index %d on", tc.flags, got.Events, tc.count, tc.firstIndex)
		}
	}
}
