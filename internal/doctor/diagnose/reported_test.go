package diagnose

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
)

// ownerAndStandby returns the status of a healthy cluster as seen from n1, which owns the group
// web, and from n3.
func ownerAndStandby() (owner, standby nodestatus.Status) {
	owner = healthyStatus()
	standby = healthyStatus()
	standby.Node = "n3"
	standby.VIPs[0].State = nodestatus.GroupBackup
	return owner, standby
}

var testClaim = nodestatus.ClaimStatus{Address: "10.0.0.200", MAC: "02::9", Count: 1}

// TestSameVerdictOnEveryNode checks that a standby reaches the owner's verdict for each condition
// that only the owner can observe.
func TestSameVerdictOnEveryNode(t *testing.T) {
	outranked := &nodestatus.VRRPStatus{Routers: []nodestatus.RouterStatus{{Outranked: &nodestatus.RivalStatus{}}}}
	for name, tc := range map[string]struct {
		change   func(s *nodestatus.Status, v *nodestatus.VIPStatus)
		id       finding.ID
		severity finding.Severity
	}{
		"another host claims the VIP": {func(_ *nodestatus.Status, v *nodestatus.VIPStatus) {
			v.Claims = []nodestatus.ClaimStatus{testClaim}
		}, "duplicate-address", finding.Unsafe},
		"another host has the VIP": {func(_ *nodestatus.Status, v *nodestatus.VIPStatus) {
			v.State = nodestatus.GroupFault
			v.Open = false
			v.Conflict = &nodestatus.TakenStatus{Address: "10.0.0.200"}
		}, "duplicate-address", finding.Outage},
		"the owner yields to a VRRP router": {func(_ *nodestatus.Status, v *nodestatus.VIPStatus) {
			v.State = nodestatus.GroupYielded
			v.Open = false
			v.Problem = "router takes precedence"
			v.VRRP = outranked
		}, "outranked", finding.Warning},
		"the owner and a VRRP router both hold the VIP": {func(_ *nodestatus.Status, v *nodestatus.VIPStatus) {
			v.VRRP = &nodestatus.VRRPStatus{Routers: []nodestatus.RouterStatus{{Alarm: true}}}
		}, "outranked", finding.Unsafe},
		"a health check fails on the owner": {func(_ *nodestatus.Status, v *nodestatus.VIPStatus) {
			v.Failing = true
			v.SetFailures([]nodestatus.Failure{{Text: "check page"}}, nil)
		}, "check", finding.Warning},
		"a sysctl blocks clients": {func(s *nodestatus.Status, v *nodestatus.VIPStatus) {
			v.Addresses = []string{"10.0.0.200/24"}
			s.Settings = []nodestatus.SettingStatus{{ID: "arp-ignore", Addresses: []string{"10.0.0.200"}}}
		}, "arp-ignore", finding.Outage},
		"the weaker fence": {func(s *nodestatus.Status, _ *nodestatus.VIPStatus) {
			s.Fence = nodestatus.FenceLifetime
		}, "fence", finding.Warning},
		"packet loss between the owner and another node": {func(s *nodestatus.Status, _ *nodestatus.VIPStatus) {
			s.Members[1].Link = &nodestatus.LinkQuality{LossOut: 0.3}
		}, "packet-loss", finding.Warning},
		"only the owner cannot reach a node": {func(s *nodestatus.Status, _ *nodestatus.VIPStatus) {
			s.Members[1].Alive = false
			s.Members[1].Indirect = true
		}, "node-silent", finding.Broken},
	} {
		t.Run(name, func(t *testing.T) {
			owner, standby := ownerAndStandby()
			tc.change(&owner, &owner.VIPs[0])
			standby.VIPs[0].Open = owner.VIPs[0].Open
			standby.Members[0].Findings = FindingsToReport(owner)
			for _, s := range []nodestatus.Status{owner, standby} {
				if got := Findings(s); len(got) != 1 || got[0].ID != tc.id || got[0].Severity != tc.severity {
					t.Errorf("findings on %s = %+v, want only %s with severity %s", s.Node, got, tc.id, tc.severity)
				}
			}
			if got := Summarize(standby, Findings(standby)).Message; strings.Contains(got, "this node") ||
				!strings.Contains(got, "reported by n1") {
				t.Errorf("the standby's summary = %q, want it to say \"reported by n1\" and not \"this node\"", got)
			}
			if got := FindingsToReport(standby); len(got) != 0 {
				t.Errorf("FindingsToReport(standby) = %+v, want none: reported findings must not be forwarded", got)
			}
		})
	}
}

// TestIgnoredReports checks the reports that must not become findings.
func TestIgnoredReports(t *testing.T) {
	for name, change := range map[string]func(s *nodestatus.Status, r *nodestatus.ReportedFinding){
		"the group has moved":    func(s *nodestatus.Status, _ *nodestatus.ReportedFinding) { s.VIPs[0].Owner = "n2" },
		"the group is deleted":   func(s *nodestatus.Status, _ *nodestatus.ReportedFinding) { s.VIPs = nil },
		"an earlier epoch":       func(s *nodestatus.Status, _ *nodestatus.ReportedFinding) { s.VIPs[0].Epoch++ },
		"the group is up by now": func(_ *nodestatus.Status, r *nodestatus.ReportedFinding) { r.Open = false },
		"an unknown severity":    func(_ *nodestatus.Status, r *nodestatus.ReportedFinding) { r.Grade = "dire" },
		"no severity":            func(_ *nodestatus.Status, r *nodestatus.ReportedFinding) { r.Grade = "" },
	} {
		owner, standby := ownerAndStandby()
		owner.VIPs[0].Claims = []nodestatus.ClaimStatus{testClaim}
		standby.Members[0].Findings = FindingsToReport(owner)
		change(&standby, &standby.Members[0].Findings[0])
		if got := Findings(standby); len(got) != 0 {
			t.Errorf("Findings() with an invalid or outdated report (%s) = %+v, want none", name, got)
		}
	}
}

// TestNothingToReport checks that a node reports neither what its peers see for themselves, nor
// anything while its own view is unreliable.
func TestNothingToReport(t *testing.T) {
	claimed := []nodestatus.ClaimStatus{testClaim}
	for name, change := range map[string]func(*nodestatus.Status){
		"healthy":              func(*nodestatus.Status) {},
		"no standby":           func(s *nodestatus.Status) { s.VIPs[0].NoStandby = true },
		"another node's group": func(s *nodestatus.Status) { s.VIPs[1].Open = false },
		"a node is down":       func(s *nodestatus.Status) { s.Members[2].Alive = false },
		"starting": func(s *nodestatus.Status) {
			s.Starting = true
			s.VIPs[0].Claims = claimed
		},
		"no quorum": func(s *nodestatus.Status) {
			s.Quorum = false
			s.VIPs[0].Claims = claimed
		},
	} {
		s := healthyStatus()
		change(&s)
		if got := FindingsToReport(s); len(got) != 0 {
			t.Errorf("%s: FindingsToReport() = %+v, want none", name, got)
		}
	}
}

// TestMergedReport checks that one report about many groups replaces the standby's merged finding.
func TestMergedReport(t *testing.T) {
	owner, standby := ownerAndStandby()
	for i := range 2 * maxUnmergedFindings {
		v := nodestatus.VIPStatus{Name: fmt.Sprint("g", i), Owner: "n1", State: nodestatus.GroupBackup}
		standby.VIPs = append(standby.VIPs, v)
		v.State = nodestatus.GroupFault
		v.Problem = "the kernel rejected the VIP"
		owner.VIPs = append(owner.VIPs, v)
	}
	standby.Members[0].Findings = FindingsToReport(owner)
	got := Findings(standby)
	if len(got) != 1 || !strings.Contains(got[0].Message, "16 of 18 groups") ||
		!strings.Contains(got[0].Message, "the kernel rejected") {
		t.Errorf("the standby's Findings() = %+v, want one about 16 of 18 groups with the cause that the owner reported",
			got)
	}
}

// TestSingleHostWithWitness covers steps 3 and 4 of the migration from keepalived, in which the
// witness is a voter and the second host has not joined.
func TestSingleHostWithWitness(t *testing.T) {
	s := healthyStatus()
	s.Witness = "198.51.100.7:7950"
	s.Members = s.Members[:2]
	s.VIPs = s.VIPs[:1]
	s.Leader = "n1"
	s.Members[1].Role = "witness"
	s.Members[1].Address = s.Witness
	if got := Findings(s); len(got) != 0 || WaitReason(s) != "" {
		t.Errorf("for one host and a witness, Findings() = %+v and WaitReason() = %q, want neither", got, WaitReason(s))
	}
	isNote := func(f Finding) bool { return f.ID == "voters" && strings.Contains(f.Message, "only one host") }
	if got := findingsWithNotes(s); !slices.ContainsFunc(got, isNote) {
		t.Errorf("for one host and a witness, findingsWithNotes() = %+v, want a voters note about the only host", got)
	}
	s.Members[1].Alive = false
	if got := Findings(s); len(got) == 0 || got[0].ID != "node-silent" {
		t.Errorf("Findings() with an unreachable witness = %+v, want node-silent first", got)
	}
}

// TestBlockedPortIsNamed checks that the headline names the peer, the port and the firewall,
// whether the port is dropped or rejected, and whether or not the node has had a quorum.
func TestBlockedPortIsNamed(t *testing.T) {
	for _, state := range []nodestatus.LinkState{nodestatus.LinkNoReply, nodestatus.LinkClosed} {
		for name, change := range map[string]func(*nodestatus.Status){
			"one peer": func(s *nodestatus.Status) {
				s.Members[1].Alive = true
				s.Links = s.Links[1:]
			},
			"all peers": func(s *nodestatus.Status) { s.Quorum = false },
			"since startup": func(s *nodestatus.Status) {
				s.ClusterID = ""
				s.Members = nil
				s.Quorum = false
				s.Formation = &nodestatus.FormationStatus{Step: "waiting", AwaitingQuorum: true}
			},
			"before the cluster forms": func(s *nodestatus.Status) {
				s.ClusterID = ""
				s.Members = nil
				s.Quorum = false
				s.Formation = &nodestatus.FormationStatus{
					Step:   "waiting",
					Reason: "waiting for 10.0.0.3:7000",
					Hint:   "start it",
				}
			},
		} {
			s := healthyStatus()
			s.VIPs = nil
			s.Instance = "1"
			s.Members[0].Instance = "1"
			for i := 1; i < 3; i++ {
				m := &s.Members[i]
				m.Alive = false
				m.Address = fmt.Sprintf("10.0.0.%d:7000", i+1)
				s.Links = append(s.Links, nodestatus.LinkStatus{Address: m.Address, State: state})
			}
			change(&s)
			got := Summarize(s, Findings(s))
			namesPeer := strings.Contains(got.Message, "n3") || strings.Contains(got.Message, "10.0.0.3")
			if !namesPeer || !strings.Contains(got.Advice, "firewall allows TCP and UDP on port 7000") {
				t.Errorf("port blocked (%s, link state %s): summary = %q, advice = %q; want them to name n3, the firewall and port 7000",
					name, state, got.Message, got.Advice)
			}
		}
	}
}

// TestOwnerReportIsNotHiddenByStandby fails a health check on two nodes. The standby must lead with
// the owner's failure and its details.
func TestOwnerReportIsNotHiddenByStandby(t *testing.T) {
	owner, standby := ownerAndStandby()
	for _, s := range []nodestatus.Status{owner, standby} {
		s.VIPs[0].OwnerFailing = true
		s.VIPs[0].Failing = true
		s.VIPs[0].SetFailures([]nodestatus.Failure{{Text: "refused by " + s.Node}}, nil)
	}
	standby.Members[0].Findings = FindingsToReport(owner)
	got := Findings(standby)
	want := []string{"owner-failing@n1", "check@n3"}
	if !slices.Equal(describeFindings(got), want) || !strings.Contains(got[0].Message, "refused by n1") {
		t.Errorf("Findings() = %+v, want %q with the owner's reason", got, want)
	}
}

// TestReportsAreMergedBySubject checks that the same fault on two hosts stays two findings, and that
// a finding about the whole cluster is listed once.
func TestReportsAreMergedBySubject(t *testing.T) {
	owner, standby := ownerAndStandby()
	for _, s := range []*nodestatus.Status{&owner, &standby} {
		s.Settings = []nodestatus.SettingStatus{{ID: "rp-filter"}}
		s.Fence = nodestatus.FenceLifetime
	}
	standby.Members[0].Findings = FindingsToReport(owner)
	want := []string{"rp-filter@n3", "rp-filter@n1", "fence"}
	if got := describeFindings(Findings(standby)); !slices.Equal(got, want) {
		t.Errorf("Findings() = %q, want %q", got, want)
	}
}

func TestReportsOmitProgramOutput(t *testing.T) {
	s := healthyStatus()
	failures := []nodestatus.Failure{{Text: "check db", Output: "hunter2"}, {Text: "check page"}}
	s.VIPs[0].SetFailures(failures, failures)
	s.VIPs[0].OwnerFailing = true
	got := fmt.Sprint(FindingsToReport(s))
	if strings.Contains(got, "hunter2") || !strings.Contains(got, "check db; check page") {
		t.Errorf("FindingsToReport() = %s, want both health checks without the program's output", got)
	}
}
