package agent

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// The event log shows groups and nodes by name, shows times relative to the event, and contains no
// secrets. Each event is one entry, even if a string in it contains newlines.
func TestEventLogFormat(t *testing.T) {
	log := eventLog{maxEntries: 10, wallTime: func() time.Time { return time.Unix(0, 0) }}
	n2 := fsm.InstanceID{2}
	state := &fsm.State{Level: fsm.Level, Index: 7, Nodes: map[fsm.InstanceID]fsm.Node{n2: {ID: n2, Name: "n2"}}}
	log.add(100, core.Applied{State: state}, nil)
	next := *state
	next.Index = 8
	next.Events = []*fsm.Event{{Index: 8, Kind: fsm.EventOwnerChanged, Group: "web", To: n2}}
	log.add(100, core.Applied{State: &next}, []core.Effect{
		core.SetFence{Group: "web", Until: 100 + election.Instant(time.Second)},
		core.Advertise{Group: "web", VRRP: fsm.VRRP{ID: 51, Password: "mellon"}},
		core.Log{
			Level: core.Warn,
			Text:  "two\nlines",
			Args:  []any{"error", nil, "is", error(nil), "at", (*netip.Addr)(nil), "why", errors.New("no")},
		},
	})
	text := string(log.dump())
	for _, want := range []string{
		"\n1970-01-01 00:00:00.000000 Applied Index=8 Revision=0\n    Event Index=8 Kind=owner Group=web To=n2",
		"\n    -> SetFence Group=web Until=+1.000000s\n", "Password=hidden",
		` Text="two\nlines" Args=[error none is none at none why no]`,
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the event log does not contain %q, want it to", want)
		}
	}
	if strings.Contains(text, "mellon") || t.Failed() {
		t.Errorf("want an event log with the expected entries and without the password \"mellon\"; got:\n%s", text)
	}
}

// The event log stays bounded, even when a thousand groups change at once and every entry is long.
func TestEventLogIsBounded(t *testing.T) {
	log := eventLog{maxEntries: 100, wallTime: time.Now}
	var replies core.EventBatch
	var effects []core.Effect
	for i := range 1000 {
		group := fmt.Sprint("group", i)
		replies.Events = append(replies.Events, core.EnsureResult{
			Group: group,
			Err:   errors.New(strings.Repeat("long ", 1000)),
		})
		effects = append(effects, core.Ensure{Group: group})
	}
	for range 1000 {
		log.add(1, replies, effects)
		log.add(1, core.TimerFired{}, nil)
	}
	text := string(log.dump())
	if limit := 100*avgEntryBytes + len(legend); len(text) > limit || !strings.Contains(text, " more\n") ||
		!strings.Contains(text, "TimerFired") {
		t.Errorf("the event log has %d bytes, "+
			"want at most %d, with a truncated entry (\"and N more\") and a TimerFired entry:\n%.3000s",
			len(text), limit, text)
	}
}

// A node is idle after a period with nothing but lease renewals. The event log then omits the
// fields of renewals.
func TestEventLogIsBriefWhenIdle(t *testing.T) {
	log := eventLog{maxEntries: 10, wallTime: time.Now}
	now := election.Instant(0)
	step := func(after time.Duration, e core.Effect, wantIdle bool, want string) {
		now = now.Add(after)
		log.add(now, core.Datagram{Message: election.Renewal{Applied: 7}}, []core.Effect{e})
		if text := string(log.dump()); log.idle != wantIdle || !strings.HasSuffix(text, want) {
			t.Errorf("after the effect %T, idle = %t; want idle = %t and the suffix %q in the event log:\n%s",
				e, log.idle, wantIdle, want, text)
		}
	}
	step(time.Minute, core.SetFence{Group: "web", Until: 1}, true,
		" Datagram Renewal From="+fsm.InstanceID{}.Short()+"\n    -> SetFence\n")
	step(0, core.SetFence{Group: "web"}, false, "Applied=7}\n    -> SetFence Group=web Until=0\n")
	step(idleAfter, core.RaftContact{ReceivedAgo: 1}, false, "ReceivedAgo=1ns\n")
	step(1, core.Advertise{VRRP: fsm.VRRP{Interval: time.Second}}, true, "")
}
