package leader

import (
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// TestLeaderSearchLimits runs a node without a cluster state for an hour. Each of its requests for an
// election succeeds, but no leader ever connects to it.
func TestLeaderSearchLimits(t *testing.T) {
	tests := []struct {
		name       string
		lastEntry  uint64 // of the node's log; the voter has applied entry 7
		from       byte
		neverLeads bool
		hasLeader  bool
		want       int
	}{
		{name: "one election per voter", lastEntry: 5, from: 2, want: 3},
		{name: "joining node", from: 2},
		{name: "sender is no voter", lastEntry: 5, from: 4},
		{name: "leader is sending the log", lastEntry: 5, from: 2, hasLeader: true},
		{name: "shared witness would vote", lastEntry: 7, from: 2, neverLeads: true, want: 3},
		{name: "shared witness would refuse", lastEntry: 5, from: 2, neverLeads: true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			shared := core.NewNodeState(core.Config{
				Self:       fsm.Node{ID: fsm.InstanceID{1}},
				LogAtStart: election.StartupLogPosition{LastCommand: tt.lastEntry},
			})
			shared.SetVoterLog(election.VoterLog{Last: election.VoterSet{Voters: []fsm.InstanceID{{1}, {2}, {3}}}})
			search := leaderSearch{shared: shared, hasLeader: tt.hasLeader}
			renewal := election.Renewal{
				Sender:  election.Sender{From: fsm.InstanceID{tt.from}},
				Lease:   time.Second,
				Applied: 7,
				Health:  election.Health{VoterReady: true},
				Raft:    election.RaftView{Role: election.RaftFollower, Term: 1},
			}
			got := 0
			for range 4 * 3600 {
				shared.BeginStep(shared.Now.Add(time.Second / 4))
				search.OnRenewal(renewal, tt.neverLeads)
				search.Tick()
				for _, e := range shared.Effects {
					switch e.(type) {
					case core.Campaign, core.RequestCampaign:
						got++
						renewal.Raft.Term++
					}
				}
			}
			if got != tt.want {
				t.Errorf("Tick() caused %d elections in an hour, want %d", got, tt.want)
			}
		})
	}
}
