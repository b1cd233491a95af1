package cluster

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

func TestAwaitedSuccessors(t *testing.T) {
	node := func(id, host byte) fsm.Node {
		return fsm.Node{
			ID:      fsm.InstanceID{id},
			Name:    fmt.Sprint("n", host),
			Address: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, host}), 7950),
		}
	}
	listed := node(1, 1)
	unlisted := node(2, 2)
	successor := node(3, 2) // of unlisted
	stranger := node(4, 4)
	start := time.Unix(1e9, 0)
	removed := func(n fsm.Node, by string) *fsm.Event {
		return &fsm.Event{Kind: fsm.EventRemoved, Node: n.ID, By: by, At: start}
	}
	joined := func(n fsm.Node) *fsm.Event { return &fsm.Event{Kind: fsm.EventJoined, Node: n.ID} }
	const auto = core.AutoRejoinRequester + "n3"
	both := []*fsm.Event{removed(listed, auto), removed(unlisted, auto)}
	for name, tc := range map[string]struct {
		events []*fsm.Event
		after  time.Duration
		want   []string
	}{
		"manual removal":           {[]*fsm.Event{removed(listed, "root@n3")}, 0, nil},
		"join before the removal":  {[]*fsm.Event{joined(stranger), removed(listed, auto)}, 0, []string{"n1"}},
		"automatic removals":       {both, 0, []string{"n1", "n2"}},
		"much later":               {both, unlistedSuccessorWait, []string{"n1"}},
		"one successor has joined": {append(both, joined(successor)), 0, []string{"n1"}},
		"another host has joined":  {append(both, joined(stranger)), 0, []string{"n2"}},
	} {
		st := &fsm.State{
			Nodes:   map[fsm.InstanceID]fsm.Node{successor.ID: successor, stranger.ID: stranger},
			Retired: map[fsm.InstanceID]fsm.Node{listed.ID: listed, unlisted.ID: unlisted},
			Events:  tc.events,
		}
		got := awaitedSuccessors(st, []netip.AddrPort{listed.Address}, start.Add(tc.after))
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: awaitedSuccessors() = %q, want %q", name, got, tc.want)
		}
	}
}
