package render

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/api"
)

func number(ms float64) *float64 { return &ms }

// formatEvents returns the events as text, one per line.
func formatEvents(all []api.Event, now time.Time) string {
	var b strings.Builder
	for _, e := range all {
		b.WriteString(strings.TrimSpace(strings.Join(EventColumns(e, now), " ")) + "\n")
	}
	return b.String()
}

// TestEventFollower checks that an event without the new owner's report is held back, along with
// all later events. After the timeout it is displayed as it is, and again when the report arrives.
func TestEventFollower(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.Local)
	early := api.Event{
		Index:  6,
		At:     now,
		Kind:   "owner",
		Group:  "web",
		From:   "n1",
		To:     "n2",
		Reason: "owner-lost",
		Phases: &api.Phases{DetectedMS: 250},
	}
	reported := early
	reported.Updated = 9
	reported.OutageMS = number(263)
	reported.Phases = &api.Phases{
		DetectedMS:  250,
		ElectedMS:   10,
		WaitedMS:    number(1),
		BoundMS:     number(1),
		AnnouncedMS: number(1),
	}
	next := api.Event{Index: 7, At: now, Kind: "leader", Node: "n2", Term: 3}

	batch := func(all ...api.Event) api.Events { return api.Events{Index: 9, Events: all} }
	f := EventFollower{After: 5}
	if got := f.Process(batch(early, next), now); len(got) > 0 || f.After != 5 {
		t.Fatalf("before the owner's report, Process() = %v with After = %d, want no events and After = 5",
			got, f.After)
	}
	got := f.Process(batch(reported, next), now.Add(time.Second))
	if text := formatEvents(got, now); len(got) != 2 || !strings.Contains(text, "263 ms without an owner") ||
		!strings.HasSuffix(text, "leads, term 3\n") || f.After != 9 {
		t.Fatalf("with the owner's report, Process() = %q with After = %d, want the outage of 263 ms, then the leader, and After = 9",
			text, f.After)
	}

	f = EventFollower{After: 5}
	f.Process(batch(early, next), now)
	got = f.Process(batch(early, next), now.Add(holdBackTimeout))
	if text := formatEvents(got, now); len(got) != 2 ||
		!strings.Contains(text, "no report from the new owner (detected 250, elected 0 ms)") {
		t.Fatalf("after the hold-back timeout, Process() = %q, want 2 events and \"no report from the new owner\"",
			text)
	}
	reported.Updated = 10
	if got := f.Process(batch(reported), now); len(got) != 1 || !strings.Contains(formatEvents(got, now), "263 ms") {
		t.Fatalf("with a late report, Process() = %v, want the event again with its outage of 263 ms", got)
	}

	// An event that was already returned is not repeated while a later one is held back.
	f = EventFollower{After: 4}
	before := api.Event{Index: 5, Updated: 8, At: now, Kind: "owner", Group: "db", To: "n1", Phases: reported.Phases}
	if got := f.Process(batch(before, early), now); len(got) != 1 {
		t.Fatalf("Process(complete event, incomplete event) = %v, want only the complete event", got)
	}
	if got := f.Process(batch(before, early), now.Add(time.Second)); len(got) != 0 {
		t.Errorf("second Process() of the same events = %v, want none", got)
	}
}

func TestHookEvents(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.Local)
	got := formatEvents([]api.Event{
		{At: now, Kind: "hook-failed", Group: "web", Node: "n1", Error: "/bin/eip: exit status 1"},
		{At: now, Kind: "hook-succeeded", Group: "web", Node: "n1"},
	}, now)
	want := "03:04:05.000 web hook failed on n1  /bin/eip: exit status 1\n" +
		"03:04:05.000 web hook succeeded on n1\n"
	if got != want {
		t.Errorf("EventColumns() of the hook events = %q, want %q", got, want)
	}
}

// Health events must not contain check-failed, which scripts count as moves.
func TestHealthEvents(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.Local)
	got := formatEvents([]api.Event{
		{At: now, Kind: "unhealthy", Node: "n1", Health: &api.HealthChange{Message: "disk, nginx"}},
		{At: now, Kind: "healthy", Node: "n1", Health: &api.HealthChange{Message: "disk"}},
	}, now)
	want := "03:04:05.000 n1 check failed  disk, nginx\n" +
		"03:04:05.000 n1 check passed  disk\n"
	if got != want {
		t.Errorf("EventColumns() of the health events = %q, want %q", got, want)
	}
}

// TestUnknownValues checks that times and durations that were not recorded are not shown as exact.
func TestUnknownValues(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.Local)
	phases := &api.Phases{WaitedMS: number(1837)}
	for want, e := range map[string]api.Event{
		"at least 1837 ms without an owner": {
			At:          now,
			Kind:        "owner",
			From:        "n1",
			To:          "n3",
			Phases:      phases,
			MinOutageMS: number(1837),
		},
		"down for an unknown time": {At: now, Kind: "reopened", To: "n1"},
		"unknown n2 removed":       {Kind: "removed", Node: "n2"},
	} {
		if got := formatEvents([]api.Event{e}, now); !strings.Contains(got, want) {
			t.Errorf("EventColumns(%s event) = %q, want it to contain %q", e.Kind, got, want)
		}
	}
}
