package election_test

import (
	"fmt"
	"log"
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// This example grants a lease to one node and then fails over to another. The new owner has a
// majority at once, but must wait until the previous owner's lease has expired.
//
// All three nodes share one simulated clock here, and messages arrive instantly. In a real cluster
// each node reads its own clock, and package peerlink carries the messages.
func Example() {
	const lease, grace = 250 * time.Millisecond, election.GraceWithBPFFence
	n1 := fsm.InstanceID{1}
	n2 := fsm.InstanceID{2}
	n3 := fsm.InstanceID{3}
	addr := netip.MustParseAddrPort
	ids := []fsm.InstanceID{n1, n2, n3}
	voterLog := election.VoterLog{
		Last:          election.VoterSet{Term: 1, Index: 1, Voters: ids},
		LastCommitted: true,
	}

	// Every node runs a Voter. These nodes are new, so they have no earlier leases to wait for.
	var start election.Instant
	voters := map[fsm.InstanceID]*election.Voter{}
	for _, id := range ids {
		voters[id] = election.NewVoter(id, start, 0, election.StartupLogPosition{})
		// A real node writes this value to disk first, and passes it to NewVoter after a restart.
		voters[id].SetMaxLeaseBound(lease + grace)
	}

	// commit stands in for Raft: it applies a command and reports the new state to every voter.
	state := new(fsm.State)
	commit := func(c fsm.Command) {
		var err error
		if state, err = state.Apply(state.Index+1, 1, c); err != nil {
			log.Fatal(err)
		}
		for _, v := range voters {
			v.SetAppliedState(state)
		}
	}
	commit(fsm.Command{Form: &fsm.Form{
		Cluster: fsm.ClusterID{0xc1},
		Nodes: []fsm.Node{
			{ID: n1, Name: "n1", Address: addr("192.0.2.1:7950"), Role: fsm.Member},
			{ID: n2, Name: "n2", Address: addr("192.0.2.2:7950"), Role: fsm.Member},
			{ID: n3, Name: "n3", Address: addr("192.0.2.3:7950"), Role: fsm.Member},
		},
		Document: fsm.Document{MaxHold: time.Second, Groups: []fsm.Group{{
			Name:      "web",
			Addresses: []netip.Prefix{netip.MustParsePrefix("192.0.2.100/24")},
			Announce:  fsm.AnnounceConfig{Repeat: 3},
		}}},
	}})

	// The owner of a group collects the voters' confirmations in a Holder.
	boots := map[fsm.InstanceID]election.BootID{n1: {0xb1}, n2: {0xb2}}
	holders := map[fsm.InstanceID]*election.Holder{
		n1: election.NewHolder(boots[n1], start),
		n2: election.NewHolder(boots[n2], start),
	}

	// renew sends a lease renewal from owner to voter, and passes the answer to the owner's Holder.
	renew := func(now election.Instant, owner, voter fsm.InstanceID) {
		epoch := state.Assignments["web"].Epoch
		holders[owner].SetEpoch(epoch)
		input := election.VoterInput{Now: now, State: state, Log: voterLog, ClockOK: true}
		answer, _ := voters[voter].HandleRenewal(input, election.Renewal{
			Sender: election.Sender{Cluster: state.Cluster, From: owner},
			Stamp:  election.Timestamp{Boot: boots[owner], At: now},
			Lease:  lease,
			Grace:  grace,
			Groups: []election.GroupState{
				{Group: "web", Epoch: epoch, Phase: election.PhaseWaiting},
			},
		})
		for _, g := range answer.Groups {
			holders[owner].Confirm(now, answer, g)
		}
	}
	report := func(now election.Instant, owner fsm.InstanceID) {
		fmt.Printf("%v: %s ", now, state.NameOf(owner))
		if deadline, ok := holders[owner].Deadline(now, voterLog); ok {
			fmt.Println("holds the lease until", deadline)
		} else if next, ok := holders[owner].NextLeaseStart(now, voterLog); ok {
			fmt.Println("is blocked until", next)
		} else {
			fmt.Println("has no lease")
		}
	}

	// n1 becomes the owner. Its own vote is not enough, but two votes of three are.
	commit(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: n1, Reason: fsm.ReasonFirstOwner}})
	now := start.Add(time.Second)
	renew(now, n1, n1)
	report(now, n1)
	renew(now, n1, n3)
	report(now, n1)

	// The group is reassigned to n2 while n1 is unreachable. Any two majorities overlap: here n3
	// remembers the lease of n1, and blocks n2 for the rest of it, plus grace and 1% clock drift.
	commit(fsm.Command{Assign: &fsm.Assign{
		Group: "web", Owner: n2, Seen: state.Assignments["web"].Epoch, Reason: fsm.ReasonLost,
	}})
	now = now.Add(200 * time.Millisecond)
	renew(now, n2, n2)
	renew(now, n2, n3)
	report(now, n2)

	// By the time that n2 may start, the lease of n1 has expired.
	now, _ = holders[n2].NextLeaseStart(now, voterLog)
	report(now, n1)
	report(now, n2)

	// Output:
	// 1.000000s: n1 has no lease
	// 1.000000s: n1 holds the lease until 1.250000s
	// 1.200000s: n2 is blocked until 1.257550s
	// 1.257550s: n1 has no lease
	// 1.257550s: n2 holds the lease until 1.450000s
}
