package render

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/api"
)

func number(ms float64) *float64 { return &ms }

// lines are events as people read them, a line each.
func lines(all []api.Event, now time.Time) string {
	var b strings.Builder
	for _, e := range all {
		b.WriteString(strings.TrimSpace(strings.Join(EventColumns(e, now), " ")) + "\n")
	}
	return b.String()
}

// TestEventFollower checks that an event without the new owner's report is held back, along with all
// later events. After the timeout it is displayed as it is, and again when the report arrives.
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
	whole := early
	whole.Updated, whole.OutageMS = 9, number(263)
	whole.Phases = &api.Phases{
		DetectedMS:  250,
		ElectedMS:   10,
		WaitedMS:    number(1),
		BoundMS:     number(1),
		AnnouncedMS: number(1),
	}
	next := api.Event{Index: 7, At: now, Kind: "leader", Node: "n2", Term: 3}

	after := func(all ...api.Event) api.Events { return api.Events{Index: 9, Events: all} }
	f := EventFollower{After: 5}
	if got := f.Process(after(early, next), now); len(got) > 0 || f.After != 5 {
		t.Fatalf("shown at once: %v, and asks behind %d", got, f.After)
	}
	got := f.Process(after(whole, next), now.Add(time.Second))
	if text := lines(got, now); len(got) != 2 || !strings.Contains(text, "263 ms without an owner") ||
		!strings.HasSuffix(text, "leads, term 3\n") || f.After != 9 {
		t.Fatalf("with the report: %q", text)
	}

	f = EventFollower{After: 5}
	f.Process(after(early, next), now)
	got = f.Process(after(early, next), now.Add(holdBackTimeout))
	if text := lines(got, now); len(got) != 2 ||
		!strings.Contains(text, "no report from the new owner (detected 250, elected 0 ms)") {
		t.Fatalf("without a report: %q", text)
	}
	whole.Updated = 10
	if got := f.Process(after(whole), now); len(got) != 1 || !strings.Contains(lines(got, now), "263 ms") {
		t.Fatalf("the report came late: %v", got)
	}

	// What was shown before is not shown again with what comes after the one that is held back.
	f = EventFollower{After: 4}
	before := api.Event{Index: 5, Updated: 8, At: now, Kind: "owner", Group: "db", To: "n1", Phases: whole.Phases}
	if got := f.Process(after(before, early), now); len(got) != 1 {
		t.Fatal(got)
	}
	if got := f.Process(after(before, early), now.Add(time.Second)); len(got) != 0 {
		t.Errorf("shown twice: %v", got)
	}
}

func TestHookEvents(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.Local)
	got := lines([]api.Event{
		{At: now, Kind: "hook-failed", Group: "web", Node: "n1", Error: "/bin/eip: exit status 1"},
		{At: now, Kind: "hook-succeeded", Group: "web", Node: "n1"},
	}, now)
	if want := "03:04:05.000 web hook failed on n1  /bin/eip: exit status 1\n03:04:05.000 web hook succeeded on n1\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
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
		if got := lines([]api.Event{e}, now); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
