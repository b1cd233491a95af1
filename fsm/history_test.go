package fsm

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
)

const ms = time.Millisecond

func report(o ...TakeoverTiming) Command { return Command{Report: &Report{Opened: o}} }

func kinds(s *State) (out []string) {
	for _, e := range s.Events {
		out = append(out, e.Kind.String())
	}
	return out
}

// TestHistoryRecordsEveryChange checks that each change creates exactly one event, and that no-op
// commands create none.
func TestHistoryRecordsEveryChange(t *testing.T) {
	s := formed(t, web)
	s = mustApply(t, s,
		Command{Lead: &Lead{Node: a}}, // a repetition in the current term
		assign("web", a, 0),
		Command{Drain: &Drain{Node: b, Drained: true, By: "root@n1"}},
		Command{Drain: &Drain{Node: b, Drained: true}},
		Command{Drain: &Drain{Node: b}},
		Command{Enrol: &Enrol{node(InstanceID{7}, "n7", Member)}},
		Command{Enrol: &Enrol{node(InstanceID{7}, "n7", Member)}},
		Command{Enrol: &Enrol{node(InstanceID{7}, "n8", Member)}},
		Command{Retire: &Retire{Node: InstanceID{7}}},
		Command{Retire: &Retire{Node: InstanceID{7}}},
		Command{Replace: &Replace{Seen: 1, Document: doc(group("web", "10.0.0.222/24")), By: "root@n2"}},
	)
	s = must.Get(s.Apply(s.Index+1, s.Term+1, Command{Lead: &Lead{Node: b}}))(t)
	want := []string{"formed", "owner", "drain", "undrain", "joined", "changed", "removed", "document", "owner",
		"leader"}
	if got := kinds(s); !slices.Equal(got, want) {
		t.Fatalf("event kinds = %v, want %v", got, want)
	}
	if e := s.Events[2]; e.Node != b || e.By != "root@n1" {
		t.Errorf("drain event = %+v, want node n2, by root@n1", e)
	}
	if e := s.Events[9]; e.Node != b || e.Term != s.Term || e.Index != s.Index {
		t.Errorf("leader event = %+v, want node n2, term %d and index %d", e, s.Term, s.Index)
	}
	if e := s.Events[8]; e.From != a || e.To != a || e.Reason != ReasonConfigChanged || e.Index != s.Events[7].Index {
		t.Errorf("event after a change of VIPs = %+v, want n1 to n1 with ReasonConfigChanged at the index of %+v",
			e, s.Events[7])
	}
}

// TestReport checks that a report updates only the event of its epoch, and only once.
func TestReport(t *testing.T) {
	lost := assign("web", b, 2)
	lost.Assign.Reason = ReasonLost
	lost.Assign.Detected = 250 * ms
	lost.Assign.Elected = 30 * ms
	s := mustApply(t, formed(t, web, db), assign("web", a, 0), lost)
	if _, known := s.Events[2].Outage(); known {
		t.Error("Outage() is known before the new owner has reported, want unknown")
	}
	before := s
	s = mustApply(t, s,
		report(TakeoverTiming{Group: "web", Epoch: 3, Waited: 20 * ms, Bound: 6 * ms, Announced: 4 * ms},
			TakeoverTiming{Group: "db", Epoch: 3, Waited: ms, Bound: ms, Announced: ms},
			TakeoverTiming{Group: "web", Epoch: 99, Waited: ms, Bound: ms, Announced: ms}),
		report(TakeoverTiming{Group: "web", Epoch: 3, Waited: ms, Bound: ms, Announced: ms}),
		Command{Report: &Report{Committed: []CommitTiming{{"web", 3, 8 * ms}, {"web", 1, ms}}}},
		Command{Report: &Report{Committed: []CommitTiming{{"web", 3, ms}}}},
	)
	e, ok := s.OwnerChange("web", 3)
	want := FailoverPhases{
		Detected:  250 * ms,
		Elected:   30 * ms,
		Committed: 8 * ms,
		Waited:    20 * ms,
		Bound:     6 * ms,
		Announced: 4 * ms,
	}
	if !ok || e.Phases != want || !e.Opened || e.Updated != 6 {
		t.Fatalf("event after the reports = %+v, want phases %+v, opened, and updated at index 6", e, want)
	}
	if out, known := e.Outage(); !known || out != 318*ms {
		t.Errorf("Outage() = %v, %v; want 318ms, true", out, known)
	}
	if len(s.Events) != len(before.Events) || before.Events[2].Opened || s.Events[1] != before.Events[1] {
		t.Error("a report added an event, or changed another event or an earlier state; want only its own event updated")
	}
	if got := s.EventsAfter(3); len(got) != 1 || got[0] != e {
		t.Errorf("EventsAfter(3) = %+v, want only the updated event", got)
	}
	if got := s.EventsAfter(6); len(got) != 0 {
		t.Errorf("EventsAfter(6) = %+v, want none", got)
	}
}

// TestOutage checks that the outage depends on whether the old owner served until it applied the
// change.
func TestOutage(t *testing.T) {
	at := time.Unix(1000, 0)
	change := func(to InstanceID, seen uint64, why Reason, detected time.Duration, at time.Time) Command {
		c := assign("web", to, seen)
		c.At = at
		c.Assign.Reason = why
		c.Assign.Detected = detected
		c.Assign.Elected = 10 * ms
		return c
	}
	opened := func(epoch uint64) Command {
		return report(TakeoverTiming{Group: "web", Epoch: epoch, Waited: 3 * ms, Bound: 2 * ms, Announced: ms})
	}
	tests := []struct {
		name  string
		then  []Command // applied after the first assignment (index 2) and its report (index 3)
		epoch uint64
		want  time.Duration
		known bool
	}{
		{"first", nil, 2, 0, false},
		{"moved", []Command{change(b, 2, ReasonMove, 0, at), opened(4)}, 4, 6 * ms, true},
		{"lost", []Command{change(b, 2, ReasonLost, 250*ms, at), opened(4)}, 4, 266 * ms, true},
		{"lost, then takeover timeout",
			[]Command{change(b, 2, ReasonLost, 250*ms, at), change(w, 4, ReasonTakeoverTimeout, 700*ms, at), opened(5)},
			5, 976 * ms, true},
		{"moved, then takeover timeout",
			[]Command{change(b, 2, ReasonMove, 0, at), change(w, 4, ReasonTakeoverTimeout, 700*ms, at), opened(5)}, 5,
			716 * ms, true},
		{"restored after having no owner", []Command{change(InstanceID{}, 2, ReasonNoHealthyNode, 0, at),
			change(b, 4, ReasonCheckRecovered, 0, at.Add(time.Minute)), opened(5)}, 5, time.Minute + 6*ms, true},
		{"no owner", []Command{change(InstanceID{}, 2, ReasonNoHealthyNode, 0, at)}, 4, 0, false},
		{"start unknown", []Command{startUnknown(change(b, 2, ReasonLost, 250*ms, at)), opened(4)}, 4, 0, false},
		{"start unknown, then takeover timeout",
			[]Command{startUnknown(change(b, 2, ReasonLost, 250*ms, at)),
				change(w, 4, ReasonTakeoverTimeout, 700*ms, at), opened(5)}, 5, 0, false},
		{"start unknown, then lost again",
			[]Command{startUnknown(change(b, 2, ReasonLost, 250*ms, at)), opened(4),
				change(a, 4, ReasonLost, 250*ms, at), opened(6)}, 6, 266 * ms, true},
		{"reassigned to the same owner", []Command{change(a, 2, ReasonConfigChanged, 0, at), opened(4)}, 4, 0, false},
	}
	for _, tt := range tests {
		s := mustApply(t, formed(t, web),
			append([]Command{change(a, 0, ReasonFirstOwner, 0, at), opened(2)}, tt.then...)...)
		e, ok := s.OwnerChange("web", tt.epoch)
		if !ok {
			t.Errorf("%s: OwnerChange(web, %d) found no event, want one", tt.name, tt.epoch)
			continue
		}
		if out, known := e.Outage(); out != tt.want || known != tt.known {
			t.Errorf("%s: Outage() = %v, %v; want %v, %v", tt.name, out, known, tt.want, tt.known)
		}
	}
}

// TestReopened checks that a Reopened report creates an event only for the group's current epoch.
func TestReopened(t *testing.T) {
	s := mustApply(t, formed(t, web), assign("web", a, 0), assign("web", b, 2), Command{
		Report: &Report{Reopened: []OwnerInterruption{
			{Group: "web", Epoch: 2, Dark: time.Second, Why: "lease-expired"},
			{Group: "web", Epoch: 3, Dark: 5 * time.Second, Why: strings.Repeat("x", 99)},
			{Group: "db", Epoch: 3, Dark: time.Second},
		}},
	})
	if want := []string{"formed", "owner", "owner", "reopened"}; !slices.Equal(kinds(s), want) {
		t.Fatalf("event kinds = %v, want %v", kinds(s), want)
	}
	e := s.Events[3]
	if out, known := e.Outage(); e.Group != "web" || e.To != b || e.Index != 4 || len(e.Why) != maxWhyLen ||
		out != 5*time.Second || !known {
		t.Errorf("reopened event = %+v, want web on n2 at index 4, an outage of 5s and Why truncated to %d bytes",
			e, maxWhyLen)
	}
}

// TestHistoryInSnapshot checks that the history survives a snapshot unchanged.
func TestHistoryInSnapshot(t *testing.T) {
	s := mustApply(t, formed(t, web), assign("web", a, 0), report(TakeoverTiming{
		Group:     "web",
		Epoch:     2,
		Waited:    ms,
		Bound:     ms,
		Announced: ms,
	}),
		Command{Drain: &Drain{Node: b, Drained: true}})
	b := must.Get(s.Encode())(t)
	back := must.Get(DecodeState(b))(t)
	if len(back.Events) != len(s.Events) {
		t.Fatalf("the history has %d events after a snapshot round trip, want %d", len(back.Events), len(s.Events))
	}
	for i, e := range back.Events {
		if !e.At.Equal(s.Events[i].At) || *e != *s.Events[i] {
			t.Errorf("event after a snapshot round trip = %+v, want %+v", *e, *s.Events[i])
		}
	}
}

func startUnknown(c Command) Command {
	c.Assign.StartUnknown = true
	return c
}

func TestMinOutage(t *testing.T) {
	e := Event{
		Kind:   EventOwnerChanged,
		From:   a,
		To:     b,
		Reason: ReasonOwnerRemoved,
		Opened: true,
		Phases: FailoverPhases{Detected: time.Second, Waited: time.Second},
	}
	if d, ok := e.MinOutage(); ok {
		t.Errorf("MinOutage() with a known start = %v, true; want false", d)
	}
	e.StartUnknown = true
	if d, ok := e.MinOutage(); d != 2*time.Second || !ok {
		t.Errorf("MinOutage() with an unknown start = %v, %v; want 2s, true", d, ok)
	}
}

// NTP sets the clocks of hosts without a battery while a group has no owner.
func TestClockStepIsNoOutage(t *testing.T) {
	const step = 57 * 365 * 24 * time.Hour
	at := time.Unix(60, 0)
	for _, tt := range []struct {
		level    uint8
		measured time.Duration // zero if the new owner could not measure the outage
		want     time.Duration
		known    bool
	}{
		{11, 9 * time.Second, step, true}, // stored entries must apply as before
		{12, 9 * time.Second, 9 * time.Second, true},
		{12, 0, 0, false},
	} {
		s := formed(t, web)
		s.Level = tt.level
		s = mustApply(t, s,
			Command{At: at, Assign: &Assign{Group: "web", Owner: a, Reason: ReasonFirstOwner}},
			Command{At: at, Assign: &Assign{Group: "web", Seen: 2, Reason: ReasonNoHealthyNode}},
			Command{At: at.Add(step), Assign: &Assign{Group: "web", Owner: b, Seen: 3, Reason: ReasonCheckRecovered}},
			report(TakeoverTiming{Group: "web", Epoch: 4, Outage: tt.measured}))
		e, _ := s.OwnerChange("web", 4)
		if got, known := e.Outage(); got != tt.want || known != tt.known {
			t.Errorf("at level %d, with a measured outage of %v: Outage() = %v, %v; want %v, %v",
				tt.level, tt.measured, got, known, tt.want, tt.known)
		}
	}
}
