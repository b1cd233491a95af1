package diagnose

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
)

// TestRootCauseComesFirst checks that the first finding is the cause, and that no advice makes
// things worse: removing a node is recommended only if it cannot come back.
func TestRootCauseComesFirst(t *testing.T) {
	link := func(n string, state nodestatus.LinkState) nodestatus.LinkStatus {
		return nodestatus.LinkStatus{Address: "10.0.0." + n + ":7950", State: state}
	}
	// unformed returns the status of a node without a cluster, with the given links to its peers.
	unformed := func(step nodestatus.NodePhase, reason, advice string, links ...nodestatus.LinkStatus) nodestatus.Status {
		s := nodestatus.Status{
			Cluster:  "prod",
			Node:     "n1",
			Election: "raft",
			State:    step,
			Around: nodestatus.Around{
				Links:     links,
				Formation: &nodestatus.FormationStatus{Step: step, Reason: reason, Hint: advice},
			},
		}
		s.AddProblem(nodestatus.CodeFormation, string(step)+": "+reason+"; "+advice)
		return s
	}
	// formed returns the status of a three-node cluster in which the named nodes are unreachable.
	formed := func(quorum bool, unreachable string, links ...nodestatus.LinkStatus) nodestatus.Status {
		s := healthyStatus()
		s.VIPs = nil
		s.Quorum = quorum
		s.Links = links
		s.Instance = "1"
		for i := range s.Members {
			m := &s.Members[i]
			m.Instance = m.Name[1:]
			m.Address = "10.0.0." + m.Name[1:] + ":7950"
			m.Alive = !strings.Contains(unreachable, m.Name)
		}
		return s
	}
	inOtherCluster := func(l nodestatus.LinkStatus) nodestatus.LinkStatus {
		l.Cluster = "test"
		return l
	}
	with := func(s nodestatus.Status, change func(*nodestatus.Status)) nodestatus.Status {
		change(&s)
		return s
	}
	const waitReason = "10.0.0.3:7950 (no answer) must answer once before a cluster is formed"
	for name, tc := range map[string]struct {
		s               nodestatus.Status
		severity        finding.Severity
		message, advice string
		forbiddenAdvice string // must not occur in the advice of any finding
	}{
		"waiting for a peer": {unformed("waiting", waitReason, "start quorate there", link("2", "well"), link("3", "silent")),
			finding.Outage, "this node has not joined a cluster yet: " + waitReason, "start quorate there", ""},
		"no reason yet": {
			nodestatus.Status{State: "waiting"},
			finding.Outage,
			"the cluster is not formed yet (waiting)",
			"start quorate on every node in `peers`",
			"",
		},
		"joining": {unformed("joining", "requesting to join the cluster through 10.0.0.2:7950", ""), finding.Warning,
			"this node is joining its cluster", "wait", "remove"},
		"removed": {unformed("removed", "this node was removed from the cluster", "stop it"), finding.Warning,
			"this node was removed", "stop it", "quorate remove"},
		"removed, and others serve": {with(formed(false, "n2 n3"), func(s *nodestatus.Status) {
			s.State = nodestatus.NodeRemoved
			s.Formation = &nodestatus.FormationStatus{Reason: "this node was removed from the cluster", Hint: "stop it"}
			s.VIPs = []nodestatus.VIPStatus{{Name: "web", Owner: "n2"}}
		}), finding.Warning, "this node was removed", "stop it", "quorate"},
		"wrong key on this node": {unformed("waiting", waitReason, "", link("2", "other-key"), link("3", "other-key")),
			finding.Outage, "this node has a different cluster key than 10.0.0.2:7950",
			"copy the key_file of 10.0.0.2:7950 to this node", ""},
		"wrong key on a peer": {unformed("waiting", waitReason, "", link("2", "well"), link("3", "other-key")),
			finding.Outage, "10.0.0.3:7950 has a different cluster key than this node",
			"copy the key_file of this node to 10.0.0.3:7950", ""},
		"wrong key on either side": {unformed("waiting", waitReason, "", link("2", "closed"), link("3", "other-key")),
			finding.Outage,
			"this node has a different cluster key than 10.0.0.3:7950", "if 10.0.0.3:7950 is the misconfigured one", ""},
		"a new node that reaches only the witness": {with(unformed("waiting", waitReason, "", link("2", "other-key"),
			link("3", "well")), func(s *nodestatus.Status) { s.Witness = "10.0.0.3:7950" }), finding.Outage,
			"this node has a different cluster key than 10.0.0.2:7950", "copy the key_file of 10.0.0.2:7950", ""},
		"the last member, beside a reinstalled one": {formed(false, "n2 n3", link("2", "silent"), link("3", "other-key")),
			finding.Outage, "n3 (10.0.0.3:7950) has a different cluster key than this node", "copy the key_file of this node", ""},
		"wrong cluster name on this node": {unformed("waiting", waitReason, "", inOtherCluster(link("2", "other-cluster")),
			inOtherCluster(link("3", "other-cluster"))), finding.Outage, `this node uses "prod", and the peer "test"`,
			"on this node",
			""},
		"different CA": {with(unformed("waiting", waitReason, "", link("2", "well"), link("3", "other-key")),
			func(s *nodestatus.Status) { s.CertificateExpiry = time.Unix(1, 0) }),
			finding.Outage, "10.0.0.3:7950 has a certificate from a different CA than this node", "`tls`", "key_file"},
		"a member with another key": {formed(true, "n3", link("2", "well"), link("3", "other-key")), finding.Warning,
			"n3 (10.0.0.3:7950) has a different cluster key than this node", "copy", "remove"},
		"non-member with another key":    {formed(true, "", link("9", "other-key")), finding.OK, "", "", ""},
		"member that is reachable again": {formed(true, "", link("3", "other-key")), finding.OK, "", "", ""},
		"a member with a new disk": {with(formed(true, "n3"),
			func(s *nodestatus.Status) { s.Members[2].ReplacedBy = "33" }), finding.Warning,
			"node n3 (10.0.0.3:7950) came back with a new data_dir", "quorate remove n3", ""},
		"a new member": {with(formed(true, "n3"), func(s *nodestatus.Status) {
			s.Members[2].Voter = false
			s.Members[2].Version = "1"
		}), finding.Warning, "node n3 (10.0.0.3:7950) is joining", "wait", "remove"},
		"a daemon is stopped": {formed(true, "n3", link("3", "closed")), finding.Warning,
			"node n3 (10.0.0.3:7950) is unreachable: quorate is not running on it", "`systemctl enable --now quorate`",
			"remove"},
		"a witness is stopped": {with(formed(true, "n3", link("3", "closed")), func(s *nodestatus.Status) {
			s.Witness = "10.0.0.3:7950"
		}),
			finding.Warning, "node n3 (10.0.0.3:7950) is unreachable: quorate is not running on it",
			"`systemctl enable --now quorate-witness`", "remove"},
		"a witness is gone": {with(formed(true, "n3"), func(s *nodestatus.Status) { s.Witness = "10.0.0.3:7950" }),
			finding.Warning, "node n3 (10.0.0.3:7950) is unreachable", "docs/witness.md", "remove"},
		"a daemon does not start": {with(formed(true, "n3", link("3", "closed")), func(s *nodestatus.Status) {
			s.Members[2].FailureReason = "the disk is full"
		}),
			finding.Warning,
			"quorate fails to start on node n3 (10.0.0.3:7950): the disk is full", "fix that error", "remove"},
		"a daemon is frozen": {formed(true, "n3", link("3", "hangs")), finding.Warning,
			"node n3 (10.0.0.3:7950) is unreachable: its host responds", "`systemctl restart quorate`", "remove"},
		"a host is gone": {formed(true, "n3", link("3", "silent")), finding.Warning,
			"node n3 (10.0.0.3:7950) is unreachable: its host does not respond", "check that its host is powered on", ""},
		"two daemons are stopped": {formed(false, "n2 n3", link("2", "closed"), link("3", "closed")), finding.Outage,
			"no quorum: n2 and n3 are unreachable", "start quorate on n2 and n3", "recover"},
		"partitioned": {formed(false, "n2 n3", link("2", "silent"), link("3", "silent")), finding.Outage,
			"no quorum: n2 and n3 are unreachable", "check its own cable", ""},
		"UDP is blocked on this node": {with(formed(false, "n2 n3", link("2", "well"), link("3", "well")),
			func(s *nodestatus.Status) {
				s.Members[1].UDPBlocked = true
				s.Members[2].UDPBlocked = true
			}), finding.Outage, "n1 reaches n2 and n3 over TCP, but not over UDP", "first of all on n1", "start"},
		"UDP is blocked on a peer": {with(formed(true, "n3", link("3", "well")),
			func(s *nodestatus.Status) { s.Members[2].UDPBlocked = true }),
			finding.Warning, "n1 reaches n3 over TCP, but not over UDP", "allow UDP on port 7950", "remove"},
		"node address missing": {with(formed(false, "n2 n3", link("2", "silent"), link("3", "silent")),
			func(s *nodestatus.Status) { s.NodeAddressMissing = "address: 10.0.0.1 is no address of this host" }),
			finding.Outage, "no longer configured on the host: address: 10.0.0.1 is no address", "add the address back",
			"cable"},
		"no quorum because of a wrong key": {formed(false, "n2 n3", link("2", "other-key"), link("3", "other-key")),
			finding.Outage, "this node has a different cluster key than n2 (10.0.0.2:7950)", "copy", "remove"},
		"VIP used by another host": {with(formed(true, ""), func(s *nodestatus.Status) {
			s.VIPs = []nodestatus.VIPStatus{
				{
					Name:     "web",
					Owner:    "n1",
					State:    "fault",
					Problem:  "10.0.0.200 is at 02::9",
					Conflict: &nodestatus.TakenStatus{Address: "10.0.0.200", MAC: "02::9"},
				},
			}
		}), finding.Outage,
			"web: another host (02::9) is using 10.0.0.200", "remove 10.0.0.200 from that host", "explain"},
	} {
		t.Run(name, func(t *testing.T) {
			all := Findings(tc.s)
			if tc.message == "" {
				if len(all) != 0 {
					t.Errorf("Findings() = %+v, want none", all)
				}
				return
			}
			if len(all) == 0 || all[0].Severity.Verdict() != tc.severity.Verdict() ||
				!strings.Contains(all[0].Message, tc.message) || !strings.Contains(all[0].Advice, tc.advice) {
				t.Errorf("Findings() = %+v, want the first to have severity %s, a message with %q and advice with %q",
					all, tc.severity, tc.message, tc.advice)
			}
			for _, f := range all {
				if tc.forbiddenAdvice != "" && strings.Contains(f.Advice, tc.forbiddenAdvice) {
					t.Errorf("the advice for the finding %q = %q, want it not to mention %q",
						f.Message, f.Advice, tc.forbiddenAdvice)
				}
			}
		})
	}
}

// TestMismatchTexts checks that every mismatch is reported without formatting residue, and that
// only advice with a direction offers to reverse it.
func TestMismatchTexts(t *testing.T) {
	for id := range mismatchTexts {
		state := nodestatus.LinkState(id)
		f, _ := findMismatch(nodestatus.Status{Around: nodestatus.Around{
			Links: []nodestatus.LinkStatus{{Address: "10.0.0.2:7950", State: state}},
		}})
		if !strings.Contains(f.Message, "10.0.0.2:7950") || strings.ContainsAny(f.Message+f.Advice, "%{}") {
			t.Errorf("%s: message = %q, advice = %q; want the peer named and no formatting residue",
				state, f.Message, f.Advice)
		}
		want := strings.Contains(f.Advice, "10.0.0.2:7950")
		if got := strings.Contains(f.Advice, "do the reverse"); got != want {
			t.Errorf("%s: advice %q offers the reverse = %t, want %t", state, f.Advice, got, want)
		}
	}
}
