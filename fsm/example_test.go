package fsm_test

import (
	"errors"
	"fmt"
	"log"
	"net/netip"
	"time"

	"github.com/quorate/quorate/fsm"
)

// This example forms a cluster, places a VIP group on the node with the highest priority, and moves
// the group when that node fails.
func Example() {
	n1 := fsm.InstanceID{1}
	n2 := fsm.InstanceID{2}
	n3 := fsm.InstanceID{3}
	addr := netip.MustParseAddrPort

	// commit stands in for Raft, which gives each command a log index and a term. Apply returns a
	// new state and never modifies the previous one.
	state := new(fsm.State)
	commit := func(c fsm.Command) (err error) {
		const term = 1
		state, err = state.Apply(state.Index+1, term, c)
		return err
	}

	err := commit(fsm.Command{Form: &fsm.Form{
		Cluster: fsm.ClusterID{0xc1},
		Name:    "example",
		Nodes: []fsm.Node{
			{ID: n1, Name: "n1", Address: addr("192.0.2.1:7950"), Role: fsm.Member},
			{ID: n2, Name: "n2", Address: addr("192.0.2.2:7950"), Role: fsm.Member},
			// A witness votes, but never owns a group.
			{ID: n3, Name: "n3", Address: addr("192.0.2.3:7950"), Role: fsm.Witness},
		},
		Document: fsm.Document{MaxHold: time.Second, Groups: []fsm.Group{{
			Name:      "web",
			Addresses: []netip.Prefix{netip.MustParsePrefix("192.0.2.100/24")},
			Announce:  fsm.AnnounceConfig{Repeat: 3},
			Placement: fsm.PlacementPriority,
			Priority:  map[string]uint8{"n1": 100, "n2": 150},
		}}},
	}})
	if err != nil {
		log.Fatal(err)
	}

	// The leader calls Place with its view of the nodes, and proposes the assignments it returns.
	view := fsm.PlacementView{Leader: n1, Nodes: map[fsm.InstanceID]fsm.NodeView{
		n1: {Alive: true},
		n2: {Alive: true},
		n3: {Alive: true},
	}}
	place := func() {
		for _, assign := range fsm.Place(state, view) {
			if err := commit(fsm.Command{Assign: &assign}); err != nil {
				log.Fatal(err)
			}
		}
		a := state.Assignments["web"]
		fmt.Printf("web: owner %s, epoch %d, reason %v\n", state.NameOf(a.Owner), a.Epoch, a.Reason)
	}
	place()
	firstEpoch := state.Assignments["web"].Epoch

	view.Nodes[n2] = fsm.NodeView{Alive: false}
	place()

	// An assignment is a compare-and-swap on the epoch, so an outdated decision is rejected.
	err = commit(fsm.Command{Assign: &fsm.Assign{
		Group: "web", Owner: n2, Seen: firstEpoch, Reason: fsm.ReasonMove,
	}})
	fmt.Println("outdated assignment rejected:", errors.Is(err, fsm.ErrStale))

	// Output:
	// web: owner n2, epoch 2, reason first
	// web: owner n1, epoch 3, reason owner-lost
	// outdated assignment rejected: true
}
