package diagnose

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
)

// voters returns n voters that all exchange UDP. A pair such as "1>2" means that node 1 cannot
// connect to node 2 over TCP.
func voters(n int, pairs ...string) []nodestatus.MemberStatus {
	all := make([]nodestatus.MemberStatus, n)
	for i := range all {
		all[i] = nodestatus.MemberStatus{Name: fmt.Sprint(i + 1), Voter: true, Alive: true, Ready: true}
	}
	for _, p := range pairs {
		from, to, _ := strings.Cut(p, ">")
		for i := range all {
			if all[i].Name == from {
				all[i].UnreachableVoters = append(all[i].UnreachableVoters, to)
			}
		}
	}
	return all
}

// withWitness makes the third member a witness, and marks the members with the given numbers as
// lagging behind the Raft log.
func withWitness(members []nodestatus.MemberStatus, lagging ...int) []nodestatus.MemberStatus {
	members[2].Role = "witness"
	for _, n := range lagging {
		members[n-1].Lagging = true
	}
	return members
}

// withBacklog reports that the witness has the entries that the members lack.
func withBacklog(members []nodestatus.MemberStatus) []nodestatus.MemberStatus {
	for i := range members {
		members[i].BacklogOnWitness = members[i].Lagging
	}
	return members
}

func TestFaultTolerance(t *testing.T) {
	for _, tc := range []struct {
		members []nodestatus.MemberStatus
		want    int
	}{
		{voters(1), 0},
		{voters(2), 0},
		{voters(3), 1},
		{voters(4), 1},
		{voters(5), 2},
		{voters(33), 16},
		{voters(3, "1>2", "1>3", "2>1", "3>1"), 0}, // a firewall isolates node 1
		{voters(3, "2>3", "3>2"), 0},               // only node 1 can lead
		{voters(3, "2>3"), 1},                      // if 1 fails, 3 may lead
		{voters(5, "2>3", "3>2"), 2},
		{voters(3, "1>2", "2>1", "1>3", "3>1", "2>3", "3>2"), -1},
		{withWitness(voters(3)), 1},
		{withWitness(voters(5), 4), 2},
		{withWitness(voters(5), 4, 5), 1}, // if 1 and 2 fail, only the witness has the whole log
		{withWitness(voters(3), 2), 0},    // if 1 fails, only the witness has the whole log
		{withBacklog(withWitness(voters(3), 2)), 1},
		{withWitness(voters(3, "1>3")), 0}, // if 2 fails, 1 has no majority, and the witness cannot lead
	} {
		if got := FaultTolerance(tc.members); got != tc.want {
			t.Errorf("FaultTolerance(%+v) = %d, want %d", tc.members, got, tc.want)
		}
	}
}

// TestUnableVoter checks that a voter that is reachable but cannot work counts as failed.
func TestUnableVoter(t *testing.T) {
	s := nodestatus.Status{Node: "1", Members: voters(3)}
	s.Members[1].UnableReason = "it receives no packets"
	if got := FaultTolerance(s.Members); got != 0 {
		t.Errorf("FaultTolerance(three voters, one not operational) = %d, want 0", got)
	}
	blocked := voters(3, "1>2", "2>1")
	blocked[1].UnableReason = s.Members[1].UnableReason
	if got := tcpBlockedPaths(blocked); len(got) > 0 {
		t.Errorf("tcpBlockedPaths() = %q, want none for a node that is not operational", got)
	}
	restarted := voters(3)
	restarted[2].Ready = false
	if got := FaultTolerance(restarted); got != 0 {
		t.Errorf("FaultTolerance(three voters, one not confirming leases yet) = %d, want 0", got)
	}
	if f := hostFindings(s); len(f) != 1 || f[0].Severity != finding.Broken ||
		!strings.Contains(f[0].Message, "node 2 is reachable but not operational: it receives no packets") {
		t.Errorf("hostFindings() = %+v, want one broken finding that node 2 is reachable but not operational, with the reason",
			f)
	}
}

// TestWaitReason checks when it is safe to stop the next node.
func TestWaitReason(t *testing.T) {
	for name, tc := range map[string]struct {
		voters int
		change func(*nodestatus.Status)
		want   string // a substring of the reason; empty if it is safe
	}{
		"healthy":                    {3, func(*nodestatus.Status) {}, ""},
		"one node":                   {1, func(*nodestatus.Status) {}, ""},
		"two nodes":                  {2, func(*nodestatus.Status) {}, ""},
		"two nodes, one unreachable": {2, func(s *nodestatus.Status) { s.Members[1].Alive = false }, "unreachable"},
		"this node has started": {3, func(s *nodestatus.Status) {
			s.Ready = false
			s.Members[0].Ready = false
		}, "this node does not confirm leases yet"},
		"another node has started": {3, func(s *nodestatus.Status) { s.Members[2].Ready = false }, "the vote of 3"},
		"another node is lagging": {3, func(s *nodestatus.Status) { s.Members[2].Lagging = true },
			"3 has not caught up"},
		"one host and two witnesses": {3, func(s *nodestatus.Status) {
			s.Members[1].Role = "witness"
			s.Members[2].Role = "witness"
		}, ""},
		"another node is not a voter yet": {3, func(s *nodestatus.Status) { s.Members[2].Voter = false }, "the vote of 3"},
		"another node is not operational": {5, func(s *nodestatus.Status) { s.Members[2].UnableReason = "its disk is full" },
			"the vote of 3"},
		"one of three is unreachable":    {3, func(s *nodestatus.Status) { s.Members[2].Alive = false }, "unreachable"},
		"one of five is unreachable":     {5, func(s *nodestatus.Status) { s.Members[2].Alive = false }, ""},
		"an eighth node has no vote":     {8, func(s *nodestatus.Status) { s.Members[7].Voter = false }, ""},
		"the witness has not joined":     {2, func(s *nodestatus.Status) { s.Witness = "198.51.100.7:7950" }, "witness"},
		"two of three configured nodes":  {2, func(s *nodestatus.Status) { s.ConfiguredNodes = 3 }, "names 3 nodes"},
		"one of three configured nodes":  {1, func(s *nodestatus.Status) { s.ConfiguredNodes = 3 }, "names 3 nodes"},
		"one of two configured nodes":    {1, func(s *nodestatus.Status) { s.ConfiguredNodes = 2 }, ""},
		"three of five configured nodes": {3, func(s *nodestatus.Status) { s.ConfiguredNodes = 5 }, ""},
		"a successor is missing":         {4, func(s *nodestatus.Status) { s.AwaitedSuccessors = []string{"5"} }, "removed 5"},
		"no cluster":                     {3, func(s *nodestatus.Status) { s.ClusterID = "" }, "not formed"},
		"routers":                        {0, func(s *nodestatus.Status) { s.Election = nodestatus.ElectionVRRP }, ""},
	} {
		s := nodestatus.Status{ClusterID: "fedc", Node: "1", Ready: true, Members: voters(tc.voters)}
		tc.change(&s)
		if got := WaitReason(s); (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
			t.Errorf("%s: WaitReason() = %q, want a reason containing %q (empty means none)", name, got, tc.want)
		}
	}
}

// survives reports whether, after the loss of any k nodes, some remaining member still reaches a
// majority.
func survives(members []nodestatus.MemberStatus, k int) bool {
	majority := len(members)/2 + 1
	for lost := range 1 << len(members) {
		gone := map[string]bool{}
		for i, m := range members {
			if lost&(1<<i) != 0 {
				gone[m.Name] = true
			}
		}
		if len(gone) != k {
			continue
		}
		led := false
		for _, m := range members {
			reached := 0
			for _, o := range members {
				if !gone[o.Name] && !strings.Contains(" "+strings.Join(m.UnreachableVoters, " ")+" ", " "+o.Name+" ") {
					reached++
				}
			}
			led = led || !gone[m.Name] && reached >= majority && m.Role == ""
		}
		if !led {
			return false
		}
	}
	return true
}

// TestFaultToleranceHoldsForAnyFailure checks that the cluster survives every combination of as
// many failures as FaultTolerance returns.
func TestFaultToleranceHoldsForAnyFailure(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		n := 1 + r.IntN(7)
		var pairs []string
		for range r.IntN(2 * n) {
			if a, b := 1+r.IntN(n), 1+r.IntN(n); a != b {
				pairs = append(pairs, fmt.Sprintf("%d>%d", a, b))
			}
		}
		m := voters(n, pairs...)
		if r.IntN(2) == 0 {
			m[0].Role = "witness"
		}
		if k := FaultTolerance(m); k >= 0 && !survives(m, k) {
			t.Fatalf("FaultTolerance(%d nodes, blocked connections %v) = %d, but some set of that many failures leaves no possible leader",
				n, pairs, k)
		}
	}
}

// A cluster that priorities have shrunk to one voter reports that, but has nothing to wait for.
func TestSingleVoterByPriority(t *testing.T) {
	for priority, members := range map[string]int{"low": 2, "none": 7} {
		s := nodestatus.Status{
			Node: "2", ClusterID: "c", Ready: true, FormatVersion: fsm.Level, Members: voters(members), ConfiguredNodes: members,
		}
		for i := 1; i < members; i++ {
			s.Members[i].Voter = false
			s.Members[i].VotePriority = priority
		}
		if got := WaitReason(s); got != "" {
			t.Errorf("WaitReason() with one voter and the priority %s = %q, want none", priority, got)
		}
		if f := voterCountFindings(s); len(f) != 1 || !strings.Contains(f[0].Message, "1 voter, because the vote priority") {
			t.Errorf("voterCountFindings() with the priority %s = %+v, want one that names the priority", priority, f)
		}
	}
}

func TestAdviceForNodeThatHasLeft(t *testing.T) {
	s := nodestatus.Status{Node: "1", Members: voters(3)}
	left := nodestatus.MemberStatus{Name: "4", Version: "1.0.0", VotePriority: "none"}
	if f := unreachableFinding(s, left); !strings.HasPrefix(f.Advice, "run `quorate remove 4`") {
		t.Errorf("unreachableFinding() for a node that has left = %+v, want the advice to remove it", f)
	}
}
