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
		Level:   fsm.Level,
		Nodes:   map[fsm.InstanceID]fsm.Node{n1: {Name: "n1"}},
		Retired: map[fsm.InstanceID]fsm.Node{n2: {Name: "n2", Address: netip.MustParseAddrPort("10.0.0.2:7950")}},
	}
	st.Document.Groups = []fsm.Group{{Name: "db", Hooks: fsm.Hooks{BeforeActive: []string{"/bin/start"}}}}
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
		{
			event: fsm.Event{
				Index:       3,
				Kind:        fsm.EventOwnerChanged,
				Group:       "web",
				From:        n2,
				To:          n1,
				Reason:      fsm.ReasonMove,
				Opened:      true,
				Phases:      fsm.FailoverPhases{Waited: 4 * ms, Stopped: 2000 * ms, Started: 3000 * ms},
				StopOutcome: fsm.StopHookTimedOut,
			},
			want: `{"index":3,` + owner + `,"to":"n1","reason":"move","stop_outcome":"hook-timed-out",` +
				`"phases":{"detected_ms":0,"elected_ms":0,"waited_ms":4,"stopped_ms":2000,"started_ms":3000,` +
				`"bound_ms":0,"announced_ms":0},"outage_ms":5004}`,
		},
		{
			event: fsm.Event{Index: 3, Kind: fsm.EventOwnerChanged, Group: "db", To: n1, Reason: fsm.ReasonFirstOwner},
			want: `{"index":3,` + at + `,"kind":"owner","group":"db","to":"n1",` +
				`"reason":"first","start_unconfirmed":true}`,
		},
		{
			event: fsm.Event{Index: 3, Kind: fsm.EventHookFailed, Group: "web", Node: n1, Hook: "fault", Why: "killed"},
			want: `{"index":3,` + at + `,"kind":"hook-failed","node":"n1","group":"web",` +
				`"hook":"fault","error":"killed"}`,
		},
		{
			event: fsm.Event{Index: 3, Kind: fsm.EventHookSucceeded, Group: "web", Node: n1},
			want:  `{"index":3,` + at + `,"kind":"hook-succeeded","node":"n1","group":"web","hook":"active"}`,
		},
	} {
		b, err := json.Marshal(toAPIEvent(st, &tc.event))
		if err != nil || string(b) != tc.want {
			t.Errorf("JSON of toAPIEvent() (error %v) =\n%s\nwant\n%s", err, b, tc.want)
		}
	}
}
