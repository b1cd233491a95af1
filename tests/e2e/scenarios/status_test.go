package scenarios

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// A statusSample is the headline of one node's status at one time.
type statusSample struct {
	from, to lab.Instant // when the request was sent and when the response arrived
	node     string
	diagnose.Summary
}

// watchStatus polls the status several times a second, as a monitoring system would, until stop is
// called. Each sample comes from the first node that responds.
func watchStatus(t *testing.T, c *lab.Cluster) (stop func() []statusSample) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan []statusSample, 1)
	go func() {
		var seen []statusSample
		for lab.Sleep(ctx, 200*time.Millisecond) == nil {
			for _, n := range c.Nodes {
				var s nodestatus.Status
				from := lab.Now()
				if lab.GetJSON(ctx, n.Socket, "/v1/status", &s) == nil {
					checkConsistent(t, s)
					to := lab.Now()
					seen = append(seen, statusSample{from, to, n.Name, diagnose.Summarize(s, diagnose.Findings(s))})
					break
				}
			}
		}
		done <- seen
	}()
	return func() []statusSample {
		cancel()
		return <-done
	}
}

// checkConsistent checks that the findings of a status, the doctor's report on it, and the advice
// on whether another node may be stopped agree with each other.
func checkConsistent(t *testing.T, s nodestatus.Status) {
	found := diagnose.Findings(s)
	worst := diagnose.Verdict(found)
	report := diagnose.Examine(doctor.ProbeResult{Node: s.Node, Daemon: true, Status: &s})
	for _, f := range found {
		// No fault in the lab drops an owner's replies while passing its other frames.
		if f.ID == "unanswered" {
			t.Errorf("the status of %s has the finding unanswered (%q), want it never to occur in the lab",
				s.Node, f.Message)
		}
		isSameProblem := func(r doctor.Finding) bool { return r.ID == f.ID && r.Severity >= finding.Warning }
		if !slices.ContainsFunc(report.Findings, isSameProblem) {
			t.Errorf("the status of %s has the finding %s (%q), want the doctor to warn about it too; it reports %+v",
				s.Node, f.ID, f.Message, report.Findings)
		}
	}
	if broken := report.Broken > 0; worst >= finding.Outage && !broken || worst == finding.OK && broken {
		t.Errorf("the status of %s is %s and the doctor has %d broken findings, want some in an outage and none if "+
			"healthy; it reports %+v", s.Node, worst, report.Broken, report.Findings)
		return
	}
	voters, _ := s.VoterCounts()
	tolerated := diagnose.FaultTolerance(s.Members)
	looksHealthy := worst == finding.OK && !slices.ContainsFunc(s.Members, isLagging)
	if voters > 2 && tolerated < 1 && (diagnose.WaitReason(s) == "" || looksHealthy) {
		t.Errorf("the status of %s is %s with the wait reason %q, want a warning and a reason as it tolerates %d failures",
			s.Node, worst, diagnose.WaitReason(s), tolerated)
	}
}

// isLagging reports whether a node has not applied the latest Raft entries yet. That is normal for
// a moment after each commit.
func isLagging(m nodestatus.MemberStatus) bool { return m.Lagging }

// checkNoFalseOK fails the test if a status was OK although the client's requests had been lost for
// more than two leases and a second, and were still lost a second later.
func checkNoFalseOK(t *testing.T, c *lab.Cluster, seen []statusSample, from, to lab.Instant) {
	t.Helper()
	late := 2*c.Options().Lease + time.Second
	for _, lost := range lostRequests(c.Client.Trace(), from, to) {
		for _, sample := range seen {
			inOutage := sample.from > lost.From.Add(late) && sample.to.Add(time.Second) < lost.To
			if sample.Verdict == finding.OK && inOutage {
				t.Errorf("the status of %s was %q %v into an outage that lasted another %v, want it not to be OK",
					sample.node, sample.Message, sample.from.Sub(lost.From), lost.To.Sub(sample.from))
				return
			}
		}
	}
}

// lostRequests returns the spans of [from, to] in which a client kept sending requests and none was
// ever answered. Late replies, and pauses between requests, only show that the test process
// stalled.
func lostRequests(tr lab.Trace, from, to lab.Instant) (spans []lab.Span) {
	const maxPause = 500 * time.Millisecond
	answered := map[int]bool{}
	for _, r := range tr.Replies {
		answered[r.Seq] = true
	}
	open := false
	for seq, sent := range tr.Requests {
		switch {
		case sent < from || sent > to || answered[seq]:
			open = false
		case open && sent.Sub(spans[len(spans)-1].To) <= maxPause:
			spans[len(spans)-1].To = sent
		default:
			spans = append(spans, lab.Span{From: sent, To: sent})
			open = true
		}
	}
	return spans
}

func TestLostRequests(t *testing.T) {
	const ms = lab.Instant(time.Millisecond)
	tr := lab.Trace{
		Requests: []lab.Instant{0, 50 * ms, 100 * ms, 150 * ms, 200 * ms, 250 * ms, 3000 * ms, 3050 * ms},
		Replies:  []lab.Reply{{Seq: 0}, {Seq: 3, At: 2900 * ms}},
	}
	want := []lab.Span{{From: 50 * ms, To: 100 * ms}, {From: 200 * ms, To: 250 * ms}, {From: 3000 * ms, To: 3000 * ms}}
	if got := lostRequests(tr, 0, 3000*ms); !slices.Equal(got, want) {
		t.Errorf("lostRequests() = %v, want %v", got, want)
	}
}

// TestVoterWithoutTCP uses a firewall that drops one voter's TCP traffic but passes UDP. Service is
// unaffected, but no node could take over from a failed owner. The status must report that before a
// failure happens.
func TestVoterWithoutTCP(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := formedCluster(t, lab.ClusterOptions{ProbeInterval: slowProbes})
	owner := must.Get(c.Owner(t.Context()))(t)
	summary := func() diagnose.Summary {
		s := fullStatus(t, owner)
		return diagnose.Summarize(s, diagnose.Findings(s))
	}
	waitUntil(t, "the status is OK", eventually.Slack, func() bool { return summary().Verdict == finding.OK })
	cut := c.OtherNode(owner)
	loadNFTables(t, cut.Host,
		"table inet firewall { chain in { type filter hook input priority 0; meta l4proto tcp drop; }; }")
	waitUntil(t, "the status warns that "+cut.Name+" cannot connect over TCP", eventually.Slack, func() bool {
		s := summary()
		return s.Verdict == finding.Warning && strings.Contains(s.Message, "TCP connections with "+cut.Name) &&
			strings.Contains(s.Basis, "no fault tolerance")
	})
	loadNFTables(t, cut.Host, "delete table inet firewall")
	waitUntil(t, "the status is OK again", eventually.Slack, func() bool { return summary().Verdict == finding.OK })
}

// reachableStatuses returns the status of each node that has a quorum and is reachable from another
// such node. suspect is asked last, and only if another node reaches it, because it may be frozen.
func reachableStatuses(ctx context.Context, c *lab.Cluster, suspect *lab.Node) (all []nodestatus.Status) {
	add := func(n *lab.Node) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		var s nodestatus.Status
		if lab.GetJSON(ctx, n.Socket, "/v1/status", &s) == nil && s.Quorum {
			all = append(all, s)
		}
	}
	for _, n := range c.Nodes {
		if n != suspect {
			add(n)
		}
	}
	isSuspectAlive := func(m nodestatus.MemberStatus) bool { return m.Name == suspect.Name && m.Alive }
	reachesSuspect := func(s nodestatus.Status) bool { return slices.ContainsFunc(s.Members, isSuspectAlive) }
	if slices.ContainsFunc(all, reachesSuspect) {
		add(suspect)
	}
	return all
}

// awaitSameVerdict waits until all reachable nodes give the same verdict while the fault lasts.
func awaitSameVerdict(ctx context.Context, inj *lab.Injection) error {
	for deadline := lab.Now().Add(eventually.Slack); ; {
		var headlines []string
		verdicts := map[finding.Severity]bool{}
		for _, s := range reachableStatuses(ctx, inj.Cluster, inj.Node) {
			summary := diagnose.Summarize(s, diagnose.Findings(s))
			verdicts[summary.Verdict] = true
			headlines = append(headlines, fmt.Sprintf("%s: %s: %s", s.Node, summary.Verdict, summary.Message))
		}
		if len(verdicts) <= 1 {
			return nil
		}
		if lab.Now() > deadline {
			return fmt.Errorf("the reachable nodes report different status verdicts during the fault, want the same:\n%s",
				strings.Join(headlines, "\n"))
		}
		if err := lab.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

// TestNoStandbyIsAProblem drains both standbys. Every node must list that in .problems and count it
// in quorate_problems, which the shipped alert reads, and doctor must report it only once.
func TestNoStandbyIsAProblem(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := formedCluster(t, lab.ClusterOptions{ProbeInterval: slowProbes, HTTP: true})
	owner := ownerOf(t, c)
	standbys := c.Without(owner).Nodes
	for _, n := range standbys {
		expectCLI(t, c, owner, 0, nil, "drain", n.Name)
	}
	const text = "no other node can take over " + lab.Group
	for _, n := range c.Nodes {
		waitForProblem(t, n, eventually.Slack, text)
		waitUntil(t, "the metrics of "+n.Name+" count the missing standby exactly once", eventually.Slack, func() bool {
			_, scraped := httpGet(t, n, "/metrics")
			return containsAll(scraped, "\nquorate_problems 1\n", `id="standby"} 1`) &&
				!strings.Contains(scraped, `id="problem"`)
		})
	}

	var found []doctor.Finding
	for _, f := range (&doctorFixture{Cluster: c, owner: owner}).examine(t).Findings {
		if strings.Contains(f.Message, "no other node can take over") {
			found = append(found, f)
		}
	}
	if len(found) != 1 || found[0].ID != "standby" {
		t.Errorf("the doctor's findings about the missing standby = %+v, want exactly one, with the ID standby", found)
	}

	waitForLog(t, owner, time.Minute, `level=WARN msg="finding began" id=standby`)

	expectCLI(t, c, owner, 0, nil, "undrain", standbys[0].Name)
	waitForLog(t, owner, 2*time.Minute, `msg="finding ended" id=standby`)
	waitUntil(t, "quorate_problems is 0 after the undrain", eventually.Slack, func() bool {
		_, scraped := httpGet(t, owner, "/metrics")
		return strings.Contains(scraped, "\nquorate_problems 0\n")
	})
}
