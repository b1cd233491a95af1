package diagnose

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
)

// healthyStatus returns the status of a three-node cluster whose groups are all served.
func healthyStatus() nodestatus.Status {
	return nodestatus.Status{
		Cluster:   "prod",
		ClusterID: "fedc",
		Node:      "n1",
		Leader:    "n2",
		Quorum:    true,
		Ready:     true,
		Fence:     "bpf",
		LeaseMS:   250,
		State:     "running",
		Election:  "raft",
		Members: []nodestatus.MemberStatus{
			{Name: "n1", Voter: true, Alive: true, Ready: true},
			{Name: "n2", Voter: true, Alive: true, Ready: true},
			{Name: "n3", Voter: true, Alive: true, Ready: true},
		},
		VIPs: []nodestatus.VIPStatus{
			{Name: "web", Owner: "n1", State: "active", Open: true, LeaseRemainingMS: 231.4},
			{Name: "database", Owner: "n2", State: "backup", Open: true},
		},
	}
}

// TestMostSevereFirst checks that the summary names the most urgent problem.
func TestMostSevereFirst(t *testing.T) {
	for name, tc := range map[string]struct {
		change  func(*nodestatus.Status)
		want    finding.Severity
		message string
		basis   string
	}{
		"healthy": {func(*nodestatus.Status) {}, finding.OK, "all VIPs are up",
			"3 of 3 voters reachable, tolerates 1 failure; fence bpf; lease 250 ms, at least 231 ms remaining"},
		"a node is unreachable": {func(s *nodestatus.Status) { s.Members[2].Alive = false }, finding.Warning, "node n3",
			"2 of 3 voters reachable, no fault tolerance"},
		"a check fails on a backup": {func(s *nodestatus.Status) {
			s.Members[2].Ineligible = map[string][]string{"check-failed": {"a", "b", "c", "d"}}
		}, finding.Warning, "node n3 is ineligible to take over a, b, c, d: check-failed", "3 of 3"},
		"a group gets its first owner": {func(s *nodestatus.Status) {
			s.VIPs[0] = nodestatus.VIPStatus{Name: "web", State: nodestatus.GroupUnowned, New: true}
		}, finding.Warning,
			"web: the group is new", "3 of 3"},
		"a group has just moved": {func(s *nodestatus.Status) {
			s.VIPs[1].Open = false
			s.VIPs[1].Moving = true
		}, finding.OK, "all VIPs are up", "3 of 3"},
		"the leader is unreachable": {func(s *nodestatus.Status) {
			s.Leader = ""
			s.Members[1].Alive = false
		}, finding.Warning, "node n2", "2 of 3"},
		"the owner is not operational": {func(s *nodestatus.Status) {
			s.Members[1].UnableReason = "its disk is full"
			s.VIPs[1].Open = false
		}, finding.Outage,
			"node n2 is reachable but not operational: its disk is full; the VIPs of database are down", "3 of 3"},
		"held without quorum": {func(s *nodestatus.Status) {
			s.Instance = "1"
			s.Quorum = false
			s.VIPs[0].Unconfirmed = true
			s.VIPs[0].Problem = "held without proof"
			s.Members[1].Alive = false
			s.Members[2].Alive = false
		}, finding.Unsafe, "no quorum: n2 and n3 are unreachable, and may hold", "1 of 3"},
		"a group is down, and a node is unreachable": {func(s *nodestatus.Status) {
			s.Members[1].Alive = false
			s.VIPs[1].Open = false
		}, finding.Outage,
			"node n2 () is unreachable; the VIPs of database are down", "2 of 3"},
		"this node has just started": {func(s *nodestatus.Status) {
			s.Ready = false
			s.Leader = ""
			s.Members[1].Alive = false
		}, finding.Warning,
			"this node does not confirm leases yet", "2 of 3"},
		"address conflict, and a group is down": {func(s *nodestatus.Status) {
			s.VIPs[0].Claims = []nodestatus.ClaimStatus{
				{Address: "10.0.0.200", MAC: "02::9", Count: 1, LastAgoMS: nodestatus.MaxClaimAgeMS - 1},
			}
			s.VIPs[1].Open = false
		}, finding.Unsafe, "web: address conflict: another host", "3 of 3"},
		"old address conflict": {func(s *nodestatus.Status) {
			s.VIPs[0].Claims = []nodestatus.ClaimStatus{{LastAgoMS: nodestatus.MaxClaimAgeMS}}
		}, finding.OK, "all VIPs are up", "3 of 3"},
		"one voter is cut off by TCP": {func(s *nodestatus.Status) {
			s.Members[0].UnreachableVoters = []string{"n3"}
			s.Members[1].UnreachableVoters = []string{"n3"}
			s.Members[2].UnreachableVoters = []string{"n1", "n2"}
		}, finding.Warning, "fail, although UDP passes: n1 → n3, n2 → n3, n3 → n1, n3 → n2",
			"3 of 3 voters reachable, no fault tolerance"},
		"VIP added manually on another node": {func(s *nodestatus.Status) {
			s.VIPs[1].ManuallyAddedOn = []string{"n3"}
			s.VIPs[1].Addresses = []string{"10.0.0.201/24"}
		}, finding.Warning,
			"database: a VIP (10.0.0.201/24) is also configured on n3", "3 of 3"},
		"a sysctl blocks clients": {func(s *nodestatus.Status) {
			s.VIPs[0].Addresses = []string{"10.0.0.200/24"}
			s.Settings = []nodestatus.SettingStatus{
				{ID: "arp-ignore", Addresses: []string{"10.0.0.200"}, Description: "arp_ignore is 8"},
			}
		}, finding.Outage, "web: clients get no reply: arp_ignore is 8", "3 of 3"},
		"only the next failover is at risk": {func(s *nodestatus.Status) {
			f := &doctor.Facts{
				Interfaces: []doctor.Interface{
					{
						Name:    "ib0",
						Index:   2,
						Up:      true,
						Carrier: true,
						MAC:     strings.Repeat("80:", 19) + "01",
						VIPs:    []string{"10.0.0.200"},
					},
				},
			}
			s.VIPs[0].Addresses = []string{"10.0.0.200/24"}
			s.Settings = BlockingSettings(f)
		}, finding.Warning, "ib0 is not an Ethernet interface", "3 of 3"},
		"two nodes are left": {func(s *nodestatus.Status) { s.Members = s.Members[:2] }, finding.Warning,
			"the cluster has two nodes", "2 of 2 voters reachable, no fault tolerance"},
		"the witness has not joined yet": {func(s *nodestatus.Status) {
			s.Members = s.Members[:2]
			s.Witness = "198.51.100.7:7950"
		}, finding.Warning,
			"the witness at 198.51.100.7:7950 is not a voter yet", "2 of 2 voters reachable, no fault tolerance"},
		"the third node is not a voter yet": {func(s *nodestatus.Status) { s.Members[2].Voter = false }, finding.Warning,
			"node n3 is not a voter yet", "2 of 2 voters reachable, no fault tolerance"},
		"no majority": {func(s *nodestatus.Status) { s.Quorum = false }, finding.Outage, "no quorum", "3 of 3"},
		"not formed": {func(s *nodestatus.Status) {
			*s = nodestatus.Status{Node: "n1", State: "pledging"}
		}, finding.Outage, "not formed yet (pledging)", "no cluster, seen from n1: no voters known"},
		"removed": {func(s *nodestatus.Status) {
			*s = nodestatus.Status{State: "removed"}
			s.AddProblem("", "stop it")
		}, finding.Warning, "stop it", "no cluster"},
		"standalone VRRP router": {func(s *nodestatus.Status) {
			*s = nodestatus.Status{Node: "n1", Election: nodestatus.ElectionVRRP}
		}, finding.OK, "VRRP is running", "cannot guarantee a single owner"},
		"shadow mode": {func(s *nodestatus.Status) { s.Shadow = true }, finding.OK, "all VIPs would be up",
			"3 of 3"},
	} {
		t.Run(name, func(t *testing.T) {
			s := healthyStatus()
			tc.change(&s)
			got := Summarize(s, Findings(s))
			if got.Verdict != tc.want || !strings.Contains(got.Message, tc.message) ||
				!strings.Contains(got.Basis, tc.basis) {
				t.Errorf("Summarize() = %+v, want severity %s, a message with %q and a basis with %q",
					got, tc.want, tc.message, tc.basis)
			}
		})
	}
}

// TestRemovedNode checks that a removed node reports its removal and nothing else.
func TestRemovedNode(t *testing.T) {
	s := nodestatus.Status{
		Node:           "n3",
		State:          "removed",
		Election:       "raft",
		ProblemDetails: []nodestatus.Problem{{Message: "this node was removed from the cluster: stop it"}},
	}
	if got := Findings(s); len(got) != 1 {
		t.Errorf("Findings(removed node) = %v, want exactly one", got)
	}
}

// TestIdenticalGroupFindingsAreMerged checks that a problem shared by hundreds of groups is
// reported once, with the number of affected groups.
func TestIdenticalGroupFindingsAreMerged(t *testing.T) {
	s := healthyStatus()
	for i := range 998 {
		s.VIPs = append(s.VIPs, nodestatus.VIPStatus{Name: fmt.Sprintf("g%d", i), State: nodestatus.GroupUnowned})
	}
	// The group web had an owner before, so its finding differs from that of the new groups.
	s.VIPs[0].State = nodestatus.GroupUnowned
	s.VIPs[0].Open = false
	s.VIPs[0].Epoch = 7
	s.VIPs[0].Owner = ""
	want := []Finding{
		{
			ID:       "group",
			Severity: finding.Outage,
			Code:     codeUnowned,
			Group:    "web",
			Message:  "web: the VIP is down: no node owns it",
			Advice: "check again shortly, because many groups are assigned in batches; if this persists, " +
				"`quorate explain web` shows what the leader waits for",
			Page: "docs/findings.md#group",
		},
		{
			ID:       "group",
			Severity: finding.Outage,
			Code:     CodeNeverOwned,
			Message:  "998 of 1000 groups, such as g0: the VIP is down: no owner has been assigned yet",
			Advice: "check again shortly, because many groups are assigned in batches; if this persists, " +
				"`quorate explain g0` shows what the leader waits for",
			Page: "docs/findings.md#group",
		},
	}
	equal := func(a, b Finding) bool {
		a.Groups = nil
		return reflect.DeepEqual(a, b)
	}
	if got := Findings(s); !slices.EqualFunc(got, want, equal) {
		t.Errorf("Findings(999 unowned groups) = %d findings starting with %v, want %v",
			len(got), got[:min(len(got), 3)], want)
	}
	s.VIPs = s.VIPs[:2+maxUnmergedFindings]
	if got := Findings(s); len(got) != 1+maxUnmergedFindings ||
		got[1].Message != "g0: the VIP is down: no owner has been assigned yet" ||
		!strings.Contains(got[1].Advice, "`quorate explain g0`") {
		t.Errorf("Findings(%d unowned groups) = %v, want a separate finding with its own advice for each",
			1+maxUnmergedFindings, got)
	}
}
