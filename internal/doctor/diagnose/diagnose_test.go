package diagnose

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/nodestatus"
)

// healthyStatus is a cluster of three whose groups are served.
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

// TestMostSevereFirst: what a person has to do first is said first.
func TestMostSevereFirst(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*nodestatus.Status)
		want   Grade
		what   string
		basis  string
	}{
		"well": {func(*nodestatus.Status) {}, Healthy, "all VIPs are up",
			"3 of 3 voters reachable, tolerates 1 failure; fence bpf; lease 250 ms, at least 231 ms remaining"},
		"a node is silent": {func(s *nodestatus.Status) { s.Members[2].Alive = false }, Warning, "node n3",
			"2 of 3 voters reachable, no fault tolerance"},
		"a check fails on a backup": {func(s *nodestatus.Status) {
			s.Members[2].Ineligible = map[string][]string{"check-failed": {"a", "b", "c", "d"}}
		}, Warning, "node n3 is ineligible to take over a, b, c, d: check-failed", "3 of 3"},
		"a group gets its first owner": {func(s *nodestatus.Status) {
			s.VIPs[0] = nodestatus.VIPStatus{Name: "web", State: nodestatus.GroupUnowned, New: true}
		}, Warning,
			"web: the group is new", "3 of 3"},
		"a group has just moved": {func(s *nodestatus.Status) {
			s.VIPs[1].Open = false
			s.VIPs[1].Moving = true
		}, Healthy, "all VIPs are up", "3 of 3"},
		"the leader is silent": {func(s *nodestatus.Status) {
			s.Leader = ""
			s.Members[1].Alive = false
		}, Warning, "node n2", "2 of 3"},
		"the owner cannot do its part": {func(s *nodestatus.Status) {
			s.Members[1].UnableReason = "its disk is full"
			s.VIPs[1].Open = false
		}, Outage,
			"node n2 is reachable but not operational: its disk is full (and 1 more", "3 of 3"},
		"held without proof": {func(s *nodestatus.Status) {
			s.Instance = "1"
			s.Quorum = false
			s.VIPs[0].Unconfirmed = true
			s.VIPs[0].Problem = "held without proof"
			s.Members[1].Alive = false
			s.Members[2].Alive = false
		}, Unsafe, "no quorum: n2 and n3 are unreachable, and may hold", "1 of 3"},
		"a group is not served, and a node is silent": {func(s *nodestatus.Status) {
			s.Members[1].Alive = false
			s.VIPs[1].Open = false
		}, Outage,
			"node n2 () is unreachable (and 1 more below)", "2 of 3"},
		"this node has just started": {func(s *nodestatus.Status) {
			s.Ready = false
			s.Leader = ""
			s.Members[1].Alive = false
		}, Warning,
			"this node does not confirm leases yet", "2 of 3"},
		"two answer, and a group is not served": {func(s *nodestatus.Status) {
			s.VIPs[0].Claims = []nodestatus.ClaimStatus{
				{Address: "10.0.0.200", MAC: "02::9", Count: 1, LastAgoMS: nodestatus.MaxClaimAgeMS - 1},
			}
			s.VIPs[1].Open = false
		}, Unsafe, "web: address conflict: another host", "3 of 3"},
		"two answered long ago": {func(s *nodestatus.Status) {
			s.VIPs[0].Claims = []nodestatus.ClaimStatus{{LastAgoMS: nodestatus.MaxClaimAgeMS}}
		}, Healthy, "all VIPs are up", "3 of 3"},
		"one voter is cut off by TCP": {func(s *nodestatus.Status) {
			s.Members[0].UnreachableVoters = []string{"n3"}
			s.Members[1].UnreachableVoters = []string{"n3"}
			s.Members[2].UnreachableVoters = []string{"n1", "n2"}
		}, Warning, "cannot connect over TCP: n1 → n3, n2 → n3, n3 → n1, n3 → n2; if a voter fails",
			"3 of 3 voters reachable, no fault tolerance"},
		"an address by hand elsewhere": {func(s *nodestatus.Status) {
			s.VIPs[1].ManuallyAddedOn = []string{"n3"}
			s.VIPs[1].Addresses = []string{"10.0.0.201/24"}
		}, Warning,
			"database: a VIP (10.0.0.201/24) is also configured on n3", "3 of 3"},
		"a setting keeps clients from an answer": {func(s *nodestatus.Status) {
			s.VIPs[0].Addresses = []string{"10.0.0.200/24"}
			s.Settings = []nodestatus.SettingStatus{
				{ID: "arp-ignore", Addresses: []string{"10.0.0.200"}, Description: "arp_ignore is 8"},
			}
		}, Outage, "web: clients get no reply: arp_ignore is 8", "3 of 3"},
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
			s.VIPs[0].Addresses, s.Settings = []string{"10.0.0.200/24"}, BlockingSettings(f)
		}, Warning, "ib0 is not an Ethernet interface", "3 of 3"},
		"two nodes are left": {func(s *nodestatus.Status) { s.Members = s.Members[:2] }, Warning,
			"the cluster has two nodes", "2 of 2 voters reachable, no fault tolerance"},
		"a witness is still to come": {func(s *nodestatus.Status) {
			s.Members = s.Members[:2]
			s.Witness = "198.51.100.7:7950"
		}, Warning,
			"the witness at 198.51.100.7:7950 is not a voter yet", "2 of 2 voters reachable, no fault tolerance"},
		"the third has no vote yet": {func(s *nodestatus.Status) { s.Members[2].Voter = false }, Warning,
			"node n3 is not a voter yet", "2 of 2 voters reachable, no fault tolerance"},
		"no majority": {func(s *nodestatus.Status) { s.Quorum = false }, Outage, "no quorum", "3 of 3"},
		"not formed": {func(s *nodestatus.Status) {
			*s = nodestatus.Status{Node: "n1",
				State: "pledging"}
		}, Outage, "not formed yet (pledging)", "no cluster, seen from n1: no voters known"},
		"removed": {func(s *nodestatus.Status) {
			*s = nodestatus.Status{State: "removed", Problems: []string{"stop it"}}
		}, Warning, "stop it", "no cluster"},
		"a router of its own": {func(s *nodestatus.Status) {
			*s = nodestatus.Status{Node: "n1", Election: nodestatus.ElectionVRRP}
		}, Healthy, "VRRP is running", "cannot guarantee a single owner"},
		"a shadow": {func(s *nodestatus.Status) { s.Shadow = true }, Healthy, "all VIPs would be up",
			"3 of 3"},
	} {
		t.Run(name, func(t *testing.T) {
			s := healthyStatus()
			tc.change(&s)
			got := Summarize(s, Findings(s))
			if got.Grade != tc.want || !strings.Contains(got.Message, tc.what) ||
				!strings.Contains(got.Basis, tc.basis) {
				t.Errorf("%+v", got)
			}
		})
	}
}

// TestRemovedNode: a node that was removed says so, and nothing else.
func TestRemovedNode(t *testing.T) {
	s := nodestatus.Status{
		Node:     "n3",
		State:    "removed",
		Election: "raft",
		Problems: []string{"this node was removed from the cluster: stop it"},
	}
	if got := Findings(s); len(got) != 1 {
		t.Errorf("findings %v, want the one", got)
	}
}

// TestIdenticalGroupFindingsAreMerged checks that a problem shared by hundreds of groups is
// reported once, with the number of affected groups.
func TestIdenticalGroupFindingsAreMerged(t *testing.T) {
	s := healthyStatus()
	for i := range 998 {
		s.VIPs = append(s.VIPs, nodestatus.VIPStatus{Name: fmt.Sprintf("g%d", i), State: nodestatus.GroupUnowned})
	}
	// it had an owner
	s.VIPs[0].State = nodestatus.GroupUnowned
	s.VIPs[0].Epoch = 7
	s.VIPs[0].Owner = ""
	want := []Finding{
		{
			ID:      "group",
			Grade:   Outage,
			Group:   "web",
			Message: "web: the VIP is down: no node owns it",
			Advice:  "quorate explain web",
			Page:    "docs/findings.md#group",
		},
		{
			ID:      "group",
			Grade:   Outage,
			Message: "998 of 1000 groups, such as g0: the VIP is down: no owner has been assigned yet",
			Advice:  batchedAssignmentAdvice,
			Page:    "docs/findings.md#group",
		},
	}
	if got := Findings(s); !slices.EqualFunc(got, want,
		func(a, b Finding) bool { a.groups = nil; return reflect.DeepEqual(a, b) }) {
		t.Errorf("%d findings %v, want %v", len(got), got[:min(len(got), 3)], want)
	}
	s.VIPs = s.VIPs[:2+maxUnmergedFindings]
	if got := Findings(s); len(got) != 1+maxUnmergedFindings ||
		got[1].Message != "g0: the VIP is down: no owner has been assigned yet" ||
		got[1].Advice != "quorate explain g0" {
		t.Errorf("%d findings for some groups, want one for each: %v", len(got), got)
	}
}
