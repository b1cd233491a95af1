package leader

import (
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// newFollower returns the state of voter 1 of three, whose last known leader is voter 3.
func newFollower(term uint64) *core.NodeState {
	shared := core.NewNodeState(core.Config{Self: fsm.Node{ID: fsm.InstanceID{1}}, Lease: time.Second})
	shared.SetVoterLog(election.VoterLog{Last: election.VoterSet{Voters: []fsm.InstanceID{{1}, {2}, {3}}}})
	shared.Leader = core.LeaderChanged{ID: fsm.InstanceID{3}, Term: term}
	return shared
}

func TestHasMissedElection(t *testing.T) {
	const ownTerm = 3
	tests := []struct {
		name     string
		from     byte // the voters are 1 to 3
		term     uint64
		role     fsm.Role
		stopping bool
		silence  time.Duration
		want     bool
	}{
		{name: "voter knows a later leader", from: 2, term: ownTerm + 1, want: true},
		{name: "voter knows the same leader", from: 2, term: ownTerm},
		{name: "voter knows no leader", from: 2},
		{name: "voter is unreachable", from: 2, term: ownTerm + 1, silence: time.Second},
		{name: "witness", from: 2, term: ownTerm + 1, role: fsm.Witness},
		{name: "voter is stopping", from: 2, term: ownTerm + 1, stopping: true},
		{name: "voter is the last known leader", from: 3, term: ownTerm + 1},
		{name: "nonvoter", from: 4, term: ownTerm + 1},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			shared := newFollower(ownTerm)
			id := fsm.InstanceID{tt.from}
			shared.State.Nodes = map[fsm.InstanceID]fsm.Node{id: {ID: id, Role: tt.role}}
			shared.Peers[id] = &core.Peer{LeaderTerm: tt.term, Health: election.Health{Stopping: tt.stopping}}
			shared.Detector.RecordRenewal(shared.Now, id)
			shared.BeginStep(shared.Now.Add(tt.silence))
			if got := New(shared, nil).hasMissedElection(); got != tt.want {
				t.Errorf("hasMissedElection() = %t, want %t", got, tt.want)
			}
		})
	}
}

func TestIsRetryHopeless(t *testing.T) {
	const (
		term    = 3
		applied = 7 // on this node
	)
	ahead := map[byte]uint64{2: applied + 1}
	tests := []struct {
		name              string
		campaignedAgainst uint64
		reachable         map[byte]uint64 // the applied index of the other voters, 2 and 3
		witness, backlog  bool            // voter 2 is a shared witness; its backlog is complete
		want              bool
	}{
		{name: "first campaign", campaignedAgainst: term - 1, reachable: ahead},
		{name: "only voter is ahead", campaignedAgainst: term, reachable: ahead, want: true},
		{name: "witness is ahead", campaignedAgainst: term, reachable: ahead, witness: true, want: true},
		{name: "witness has the backlog", campaignedAgainst: term, reachable: ahead, witness: true, backlog: true},
		{name: "backlog, but a host is ahead", campaignedAgainst: term, reachable: ahead, backlog: true, want: true},
		{name: "only voter is level", campaignedAgainst: term, reachable: map[byte]uint64{2: applied}},
		{name: "one of two voters is ahead", campaignedAgainst: term, reachable: map[byte]uint64{2: applied + 1, 3: applied}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			shared := newFollower(term)
			shared.State.Index = applied
			shared.WitnessHasBacklog = tt.backlog
			for id, index := range tt.reachable {
				shared.Peers[fsm.InstanceID{id}] = &core.Peer{LatestApplied: index, NeverLeads: tt.witness && id == 2}
				shared.Detector.RecordRenewal(shared.Now, fsm.InstanceID{id})
			}
			c := New(shared, nil)
			c.campaignedAgainst = tt.campaignedAgainst
			if got := c.isRetryHopeless(); got != tt.want {
				t.Errorf("isRetryHopeless() = %t, want %t", got, tt.want)
			}
		})
	}
}
