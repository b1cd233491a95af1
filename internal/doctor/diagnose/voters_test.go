package diagnose

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/nodestatus"
)

// voters makes a cluster in which all hear each other, and which cannot connect where pairs say so,
// as "1>2".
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

// with has the third one be a witness, and those of these numbers lack something that was decided.
func with(members []nodestatus.MemberStatus, behind ...int) []nodestatus.MemberStatus {
	members[2].Role = "witness"
	for _, n := range behind {
		members[n-1].Lagging = true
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
		{voters(3, "1>2", "1>3", "2>1", "3>1"), 0}, // a firewall around one
		{voters(3, "2>3", "3>2"), 0},               // 1 may lead, and nobody else after it
		{voters(3, "2>3"), 1},                      // if 1 fails, 3 may lead
		{voters(5, "2>3", "3>2"), 2},
		{voters(3, "1>2", "2>1", "1>3", "3>1", "2>3", "3>2"), -1},
		{with(voters(3)), 1},
		{with(voters(5), 4), 2},
		{with(voters(5), 4, 5), 1},  // if 1 and 2 fail, only the witness has everything
		{with(voters(3), 2), 0},     // if 1 fails, only the witness has everything
		{with(voters(3, "1>3")), 0}, // if 2 fails, 1 reaches nobody, and the witness does not lead
	} {
		if got := FaultTolerance(tc.members); got != tc.want {
			t.Errorf("%v: %d, want %d", tc.members, got, tc.want)
		}
	}
}

// TestUnableVoter checks that a voter that is reachable but cannot work counts as failed.
func TestUnableVoter(t *testing.T) {
	s := nodestatus.Status{Node: "1", Members: voters(3)}
	s.Members[1].UnableReason = "it hears nobody"
	if got := FaultTolerance(s.Members); got != 0 {
		t.Errorf("%d of three may fail, want none", got)
	}
	cut := voters(3, "1>2", "2>1")
	if cut[1].UnableReason = s.Members[1].UnableReason; len(tcpBlockedPairs(cut)) > 0 {
		t.Errorf("connections: %q, which the node's own trouble explains", tcpBlockedPairs(cut))
	}
	restarted := voters(3)
	restarted[2].Ready = false
	if got := FaultTolerance(restarted); got != 0 {
		t.Errorf("%d of three may fail while one of them does not confirm leases yet, want none", got)
	}
	if f := hostFindings(s, nil); len(f) != 1 || f[0].Grade != Warning ||
		!strings.Contains(f[0].Message, "node 2 is reachable but not operational: it hears nobody") {
		t.Errorf("findings: %+v", f)
	}
}

// TestWaitReason: one answer to "may I stop the next one now?".
func TestWaitReason(t *testing.T) {
	for name, tc := range map[string]struct {
		voters int
		change func(*nodestatus.Status)
		want   string // part of the answer; empty: yes
	}{
		"well":                  {3, func(*nodestatus.Status) {}, ""},
		"one node":              {1, func(*nodestatus.Status) {}, ""},
		"two nodes":             {2, func(*nodestatus.Status) {}, ""},
		"two nodes, one silent": {2, func(s *nodestatus.Status) { s.Members[1].Alive = false }, "unreachable"},
		"this node has started": {3, func(s *nodestatus.Status) {
			s.Ready = false
			s.Members[0].Ready = false
		}, "this node does not confirm leases yet"},
		"another node has started": {3, func(s *nodestatus.Status) { s.Members[2].Ready = false }, "the vote of 3"},
		"another one is behind": {3, func(s *nodestatus.Status) { s.Members[2].Lagging = true },
			"3 has not caught up"},
		"one host and two witnesses": {3, func(s *nodestatus.Status) {
			s.Members[1].Role = "witness"
			s.Members[2].Role = "witness"
		}, ""},
		"another has no vote yet": {3, func(s *nodestatus.Status) { s.Members[2].Voter = false }, "the vote of 3"},
		"another cannot do its part": {5, func(s *nodestatus.Status) { s.Members[2].UnableReason = "its disk is full" },
			"the vote of 3"},
		"one of three is silent":     {3, func(s *nodestatus.Status) { s.Members[2].Alive = false }, "unreachable"},
		"one of five is silent":      {5, func(s *nodestatus.Status) { s.Members[2].Alive = false }, ""},
		"an eighth node has no vote": {8, func(s *nodestatus.Status) { s.Members[7].Voter = false }, ""},
		"the witness is to come":     {2, func(s *nodestatus.Status) { s.Witness = "198.51.100.7:7950" }, "witness"},
		"no cluster":                 {3, func(s *nodestatus.Status) { s.ClusterID = "" }, "not formed"},
		"routers":                    {0, func(s *nodestatus.Status) { s.Election = nodestatus.ElectionVRRP }, ""},
	} {
		s := nodestatus.Status{ClusterID: "fedc", Node: "1", Ready: true, Members: voters(tc.voters)}
		tc.change(&s)
		if got := WaitReason(s); (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
			t.Errorf("%s: %q, want %q", name, got, tc.want)
		}
	}
}

// survives tries every loss of k nodes: some node that is left must reach a majority.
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
			t.Fatalf("%d nodes, cut %v: %d may fail, and do not", n, pairs, k)
		}
	}
}
