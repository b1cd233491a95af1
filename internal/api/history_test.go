package api

import (
	"encoding/json"
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
)

// TestEventConversion checks that API events use node names, even for removed nodes, and omit
// fields that are not known.
func TestEventConversion(t *testing.T) {
	n1 := fsm.InstanceID{1}
	n2 := fsm.InstanceID{2}
	unknown := fsm.InstanceID{0xab}
	st := &fsm.State{
		Nodes:   map[fsm.InstanceID]fsm.Node{n1: {Name: "n1"}},
		Retired: map[fsm.InstanceID]fsm.Node{n2: {Name: "n2", Address: netip.MustParseAddrPort("10.0.0.2:7950")}},
	}
	const ms = time.Millisecond
	const at = `"at":"0001-01-01T00:00:00Z"`
	const owner = at + `,"kind":"owner","group":"web","from":"n2"`
	for _, tc := range []struct {
		event fsm.Event
		want  string
	}{
		{
			event: fsm.Event{Index: 3, Kind: fsm.EventRemoved, Node: n2, By: "root@n1"},
			want:  `{"index":3,` + at + `,"kind":"removed","node":"n2","by":"root@n1"}`,
		},
		{
			event: fsm.Event{Index: 3, Kind: fsm.EventLeader, Node: unknown, Term: 7},
			want:  `{"index":3,` + at + `,"kind":"leader","node":"ab000000","term":7}`,
		},
		{
			event: fsm.Event{Index: 3, Kind: fsm.EventConfigChanged, Revision: 2},
			want:  `{"index":3,` + at + `,"kind":"document","revision":2}`,
		},
		{
			event: fsm.Event{
				Index:  3,
				Kind:   fsm.EventOwnerChanged,
				Group:  "web",
				From:   n2,
				Reason: fsm.ReasonNoHealthyNode,
			},
			want: `{"index":3,` + owner + `,"reason":"all-fail"}`,
		},
		{
			event: fsm.Event{
				Index:  3,
				Kind:   fsm.EventOwnerChanged,
				Group:  "web",
				From:   n2,
				To:     n1,
				Reason: fsm.ReasonMove,
			},
			want: `{"index":3,` + owner + `,"to":"n1","reason":"move"}`,
		},
		{
			event: fsm.Event{
				Index:  3,
				Kind:   fsm.EventOwnerChanged,
				Group:  "web",
				From:   n2,
				To:     n1,
				Reason: fsm.ReasonLost,
				Phases: fsm.FailoverPhases{Detected: 250 * ms, Elected: 12500 * time.Microsecond},
			},
			want: `{"index":3,` + owner + `,"to":"n1","reason":"owner-lost",` +
				`"phases":{"detected_ms":250,"elected_ms":12.5}}`,
		},
		{
			event: fsm.Event{
				Index:   3,
				Updated: 5,
				Kind:    fsm.EventOwnerChanged,
				Group:   "web",
				From:    n2,
				To:      n1,
				Reason:  fsm.ReasonLost,
				Opened:  true,
				Phases: fsm.FailoverPhases{
					Detected:  250 * ms,
					Elected:   12 * ms,
					Committed: 3 * ms,
					Waited:    4 * ms,
					Bound:     3 * ms,
				},
			},
			want: `{"index":3,"updated":5,` + owner + `,"to":"n1","reason":"owner-lost",` +
				`"phases":{"detected_ms":250,"elected_ms":15,"waited_ms":4,"bound_ms":3,"announced_ms":0},"outage_ms":272}`,
		},
	} {
		b, err := json.Marshal(toAPIEvent(st, &tc.event))
		if err != nil || string(b) != tc.want {
			t.Errorf("JSON of toAPIEvent() (error %v) =\n%s\nwant\n%s", err, b, tc.want)
		}
	}
}
