package leader

import (
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

func TestHasMissedElection(t *testing.T) {
	const (
		lease   = time.Second
		ownTerm = 3 // of the last leader that this node knows
	)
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
		{name: "voter is unreachable", from: 2, term: ownTerm + 1, silence: lease},
		{name: "witness", from: 2, term: ownTerm + 1, role: fsm.Witness},
		{name: "voter is stopping", from: 2, term: ownTerm + 1, stopping: true},
		{name: "voter is the last known leader", from: 3, term: ownTerm + 1},
		{name: "nonvoter", from: 4, term: ownTerm + 1},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			shared := core.NewNodeState(core.Config{Self: fsm.Node{ID: fsm.InstanceID{1}}, Lease: lease})
			shared.SetVoterLog(election.VoterLog{Last: election.VoterSet{Voters: []fsm.InstanceID{{1}, {2}, {3}}}})
			shared.Leader = core.LeaderChanged{ID: fsm.InstanceID{3}, Term: ownTerm}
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
