package bubble

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
)

// wantVerdict fails unless the host's status has the given verdict.
func (h *host) wantVerdict(want finding.Severity) {
	h.c.t.Helper()
	if found := diagnose.Findings(h.status()); diagnose.Verdict(found) != want {
		h.c.fail("%s reports %+v, want the verdict %s", h.name(), found, want)
	}
}

// TestVerdictOfPartitionedHosts partitions two hosts from each other while both reach the witness.
// Clients are served, so neither host may report an outage.
func TestVerdictOfPartitionedHosts(t *testing.T) {
	forEachPair(t, func(c *testCluster, w *sharedWitness) {
		c.form()
		c.awaitThreeVoters()
		owner := c.owner()
		standby := c.hosts[1-owner.i]
		wantWarnings := func() {
			c.run(10 * time.Second)
			if c.checker.holder(vips[0]) == nil {
				c.fail("the VIP is down during the partition, want it served")
			}
			owner.wantVerdict(finding.Warning)
			standby.wantVerdict(finding.Warning)
		}
		partitionOwnerFrom := func(other netip.AddrPort, blocked bool) {
			c.net.setBlocked(owner.addr.Addr(), other.Addr(), blocked)
			c.net.setBlocked(other.Addr(), owner.addr.Addr(), blocked)
		}
		partitionOwnerFrom(standby.addr, true)
		wantWarnings()

		// The owner loses the witness too, and regains it after the standby has taken over.
		partitionOwnerFrom(w.at, true)
		c.run(10 * time.Second)
		owner.wantVerdict(finding.Outage)
		partitionOwnerFrom(w.at, false)
		wantWarnings()
	})
}

// TestVerdictOfSingleHostWithWitness covers the middle of a migration from keepalived, when only
// one host has joined.
func TestVerdictOfSingleHostWithWitness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newHostsWithWitness(t, 1, 1)
		c.form()
		c.run(voteBound)
		s := c.hosts[0].status()
		if voters, _ := s.VoterCounts(); voters != 2 {
			c.fail("the status shows %d voters, want 2: the host and the witness", voters)
		}
		c.hosts[0].wantVerdict(finding.OK)
		c.killAll()
	})
}

// TestFailingOwnerComesFirst fails a health check on every node. Each node must lead with the
// failure on the owner.
func TestFailingOwnerComesFirst(t *testing.T) {
	example := manualExample{name: "quorate.yaml", text: `
cluster: prod
peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]
key_file: /etc/quorate/cluster.key
checks: {svc: {file: /run/ready}}
vips: {web: {addresses: [10.0.0.200/24], checks: [svc]}}
`}
	synctest.Test(t, func(t *testing.T) {
		c := example.startCluster(t)
		for _, h := range c.hosts {
			h.proc.member.Agent().Post(core.CheckResult{Check: "svc", Reason: "missing"})
		}
		c.run(observationPeriod)
		for _, h := range c.hosts {
			h.wantVerdict(finding.Warning)
			s := h.status()
			if f := diagnose.Findings(s)[0]; f.Code != "owner-failing" || f.Node != s.VIPs[0].Owner {
				c.fail("the first finding on %s is %+v, want owner-failing on %s", h.name(), f, s.VIPs[0].Owner)
			}
		}
		c.killAll()
	})
}

// TestWitnessWithoutUDPIsNamed checks that the nodes blame UDP if a shared witness still accepts their
// registrations, and never while the witness is down or starts again.
func TestWitnessWithoutUDPIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const evidence = "reaches witness over TCP, but not over UDP"
		c, w := newPair(t, 1)
		c.form()
		c.awaitThreeVoters()
		wantNoEvidence := func(h *host, _ []diagnose.Finding) { h.wantNoReport(evidence) }
		w.kill()
		c.sampleFindings(20*time.Second, 250*time.Millisecond, wantNoEvidence)
		w.start()
		c.sampleFindings(20*time.Second, 250*time.Millisecond, wantNoEvidence)

		c.net.cutUDP(w.at.Addr())
		c.sampleFindings(15*time.Second, time.Second, func(*host, []diagnose.Finding) {})
		c.sampleFindings(time.Minute, time.Second, func(h *host, all []diagnose.Finding) {
			if len(all) == 0 || !strings.Contains(all[0].Message, evidence) {
				c.fail("without UDP to the witness, %s reports %+v, want %q first", h.name(), all, evidence)
			}
		})

		w.kill()
		c.sampleFindings(15*time.Second, time.Second, func(*host, []diagnose.Finding) {})
		c.sampleFindings(10*time.Second, time.Second, wantNoEvidence)
		c.killAll()
	})
}

// statusWithReports returns the host's status with the findings that a daemon receives from its peers.
func (h *host) statusWithReports() nodestatus.Status {
	s := h.status()
	for _, peer := range h.c.hosts {
		if peer != h {
			i := slices.IndexFunc(s.Members, func(m nodestatus.MemberStatus) bool { return m.Name == peer.name() })
			s.Members[i].Findings = diagnose.FindingsToReport(peer.status())
		}
	}
	return s
}

// TestAdviceNamesSelectsRole checks that every node suggests selects_role for a standby's health check,
// but only if that check has never passed there and passes on the owner.
func TestAdviceNamesSelectsRole(t *testing.T) {
	example := manualExample{name: "quorate.yaml", text: `
cluster: prod
peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]
key_file: /etc/quorate/cluster.key
checks: {svc: {file: /run/ready}}
vips: {web: {addresses: [10.0.0.200/24], checks: [svc]}}
`}
	synctest.Test(t, func(t *testing.T) {
		c := example.startCluster(t)
		owner := c.hosts[0].status().VIPs[0].Owner
		isOwner := func(h *host) bool { return h.name() == owner }
		// A health check that is added later has no result yet.
		c.editDocument(c.leader(), func(doc *fsm.Document) {
			doc.Checks = slices.Clone(doc.Checks)
			doc.Checks[0].Name = "primary"
			doc.Groups = slices.Clone(doc.Groups)
			doc.Groups[0].Checks = []string{"primary"}
		})
		c.run(time.Second)
		for _, step := range []struct {
			name   string
			passes func(*host) bool
			want   bool
		}{
			{"fails everywhere", func(*host) bool { return false }, false},
			{"has passed only on the owner", isOwner, true},
			{"passes everywhere", func(*host) bool { return true }, false},
			{"fails again on the standbys", isOwner, false},
		} {
			for _, h := range c.hosts {
				h.proc.member.Agent().Post(core.CheckResult{Check: "primary", Pass: step.passes(h), Reason: "exit status 1"})
			}
			c.run(observationPeriod)
			for _, h := range c.hosts {
				findings := diagnose.Findings(h.statusWithReports())
				namesKey := func(f diagnose.Finding) bool {
					return strings.Contains(f.Advice, "selects_role") && strings.Contains(f.Advice, "owner_only")
				}
				if got := len(findings) > 0 && namesKey(findings[0]); got != step.want {
					c.fail("the health check %s: the first advice on %s names selects_role and owner_only: %t, want %t; findings: %+v",
						step.name, h.name(), got, step.want, findings)
				}
			}
		}
		c.killAll()
	})
}

// TestBlockedUDPIsNamed checks that a node blames UDP if only TCP passes, and never after a partition,
// although its last TCP connections succeeded then too.
func TestBlockedUDPIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const evidence = "over TCP, but not over UDP"
		c := newCluster(t, 3, 1)
		c.form()
		h := c.hosts[2]
		for _, other := range c.hosts[:2] {
			c.net.setBlocked(other.addr.Addr(), h.addr.Addr(), true)
		}
		for range 40 {
			c.run(250 * time.Millisecond)
			h.wantNoReport(evidence)
		}
		c.net.healAll()
		c.run(time.Minute)
		h.wantVerdict(finding.OK)

		c.net.blockUDP(h.addr.Addr())
		c.await("a finding about UDP", 10*time.Second, func() bool { return strings.Contains(h.findingsText(), evidence) })
		for range 30 {
			c.run(time.Second)
			if first := diagnose.Findings(h.status())[0]; !strings.Contains(first.Message, evidence) {
				c.fail("with UDP blocked, the first finding is %q, want it to contain %q", first.Message, evidence)
			}
		}
		c.killAll()
	})
}
