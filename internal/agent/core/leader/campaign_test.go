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

// A leader that has just started sends no renewals before its first commit, for which it needs time.
func TestReelectedLeaderIsNotDeposedAtOnce(t *testing.T) {
	self, other, leader := fsm.InstanceID{1}, fsm.InstanceID{2}, fsm.InstanceID{3}
	shared := newFollower(2)
	shared.Detector = election.NewFailureDetector(self, shared.Now, shared.Lease, 100*time.Millisecond)
	shared.Peers[other] = &core.Peer{LatestApplied: 1} // this node cannot win
	c := New(shared, nil)
	campaignsWithin := func(d time.Duration) (n int) {
		for end := shared.Now.Add(d); shared.Now < end; {
			shared.BeginStep(shared.Now.Add(100 * time.Millisecond))
			shared.Detector.Tick(shared.Now)
			shared.Detector.RecordRenewal(shared.Now, other)
			shared.Detector.RecordReport(shared.Now, other, shared.Lease, []election.PeerContact{{Node: self}, {Node: other}})
			c.MaybeCampaign()
			for _, e := range shared.Effects {
				if _, ok := e.(core.Campaign); ok {
					n++
				}
			}
		}
		return n
	}
	if got := campaignsWithin(5 * shared.Lease); got != 1 {
		t.Fatalf("campaigns against a silent leader = %d, want 1", got)
	}
	c.OnLeaderChanged(core.LeaderChanged{ID: leader, Term: 4})
	if got := campaignsWithin(shared.Lease); got != 0 {
		t.Errorf("campaigns within a lease of its reelection = %d, want 0", got)
	}
	if got := campaignsWithin(shared.Lease); got != 1 {
		t.Errorf("campaigns in the following lease, while it stays silent = %d, want 1", got)
	}
}
