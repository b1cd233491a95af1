package forecast

import (
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/placement"
)

// A quorum that depends on a voter without a majority must come with a doubt, even if no report says which
// of that voter's links are cut. Without one, the forecast would promise the failover.
func TestVoterWithoutMajorityIsInDoubt(t *testing.T) {
	w := &world{in: placement.Inputs{Nodes: map[fsm.InstanceID]placement.Node{}}}
	for i, name := range []string{"n1", "n2", "n3"} {
		node := fsm.Node{ID: fsm.InstanceID{byte(i + 1)}, Name: name}
		status := nodestatus.MemberStatus{Name: name, Voter: true, Alive: true, Ready: true}
		w.members = append(w.members, member{node: node, status: status})
		w.in.Nodes[node.ID] = placement.Node{Alive: true, VoterReady: true}
	}
	w.members[2].status.UnableReason = "it cannot exchange UDP datagrams with a majority of voters"
	q := w.quorumWithout(w.members[0].node.ID)
	if leaders := w.possibleLeaders(q.worst); len(leaders) > 0 || q.doubt.Code != nodestatus.CodeUnreliable {
		t.Errorf("quorumWithout(n1) has the certain leaders %v and the doubt %+v, want none and the code %s",
			leaders, q.doubt, nodestatus.CodeUnreliable)
	}
}
