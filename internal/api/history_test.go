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
	away := fsm.InstanceID{0xab}
	st := &fsm.State{
		Nodes:   map[fsm.InstanceID]fsm.Node{n1: {Name: "n1"}},
		Retired: map[fsm.InstanceID]fsm.Node{n2: {Name: "n2", Address: netip.MustParseAddrPort("10.0.0.2:7950")}},
	}
	const ms = time.Millisecond
	for want, e := range map[string]fsm.Event{
		`{"index":3,"at":"0001-01-01T00:00:00Z","kind":"removed","node":"n2","by":"root@n1"}`: {Index: 3,
			Kind: fsm.EventRemoved, Node: n2, By: "root@n1"},
		`{"index":3,"at":"0001-01-01T00:00:00Z","kind":"leader","node":"ab000000","term":7}`: {Index: 3,
			Kind: fsm.EventLeader, Node: away, Term: 7},
		`{"index":3,"at":"0001-01-01T00:00:00Z","kind":"document","revision":2}`: {Index: 3,
			Kind: fsm.EventDocument, Revision: 2},
		`{"index":3,"at":"0001-01-01T00:00:00Z","kind":"owner","group":"web","from":"n2","reason":"all-fail"}`: {
			Index:  3,
			Kind:   fsm.EventOwner,
			Group:  "web",
			From:   n2,
			Reason: fsm.ReasonAllFail,
		},
		`{"index":3,"at":"0001-01-01T00:00:00Z","kind":"owner","group":"web","from":"n2","to":"n1","reason":"move"}`: {
			Index:  3,
			Kind:   fsm.EventOwner,
			Group:  "web",
			From:   n2,
			To:     n1,
			Reason: fsm.ReasonMove,
		},
		`{"index":3,"at":"0001-01-01T00:00:00Z","kind":"owner","group":"web","from":"n2","to":"n1","reason":"owner-lost","phases":{"detected_ms":250,"elected_ms":12.5}}`: {
			Index:  3,
			Kind:   fsm.EventOwner,
			Group:  "web",
			From:   n2,
			To:     n1,
			Reason: fsm.ReasonLost,
			Phases: fsm.Phases{Detected: 250 * ms, Elected: 12500 * time.Microsecond},
		},
		`{"index":3,"updated":5,"at":"0001-01-01T00:00:00Z","kind":"owner","group":"web","from":"n2","to":"n1","reason":"owner-lost",` +
			`"phases":{"detected_ms":250,"elected_ms":15,"waited_ms":4,"bound_ms":3,"announced_ms":0},"outage_ms":272}`: {
			Index:   3,
			Updated: 5,
			Kind:    fsm.EventOwner,
			Group:   "web",
			From:    n2,
			To:      n1,
			Reason:  fsm.ReasonLost,
			Opened:  true,
			Phases:  fsm.Phases{Detected: 250 * ms, Elected: 12 * ms, Committed: 3 * ms, Waited: 4 * ms, Bound: 3 * ms},
		},
	} {
		b, err := json.Marshal(toAPIEvent(st, &e))
		if err != nil || string(b) != want {
			t.Errorf("%s (%v)\nwant %s", b, err, want)
		}
	}
}
