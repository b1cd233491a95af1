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
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// A glance is the first line of `quorate status` at one instant, on the node that is asked first.
type glance struct {
	from, to lab.Instant // when it was asked, and when the answer was there
	node     string
	diagnose.Summary
}

// watchStatus looks at the status several times a second, as a monitor would, until the returned
// function is called. It asks the first node whose daemon answers.
func watchStatus(t *testing.T, c *lab.Cluster) (stop func() []glance) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan []glance, 1)
	go func() {
		var seen []glance
		for lab.Sleep(ctx, 200*time.Millisecond) == nil {
			for _, n := range c.Nodes {
				var s nodestatus.Status
				from := lab.Now()
				if lab.GetJSON(ctx, n.Socket, "/v1/status", &s) == nil {
					agree(t, s)
					seen = append(seen, glance{from, lab.Now(), n.Name, diagnose.Summarize(s, diagnose.Findings(s))})
					break
				}
			}
		}
		done <- seen
	}()
	return func() []glance { cancel(); return <-done }
}

// agree demands that all who judge a status say the same of it: the status itself, the doctor, and
// the answer to whether the next node may be stopped.
func agree(t *testing.T, s nodestatus.Status) {
	found := diagnose.Findings(s)
	worst := diagnose.WorstGrade(found)
	report := diagnose.Examine(doctor.ProbeResult{Node: s.Node, Daemon: true, Status: &s})
	for _, f := range found {
		if f.ID == "unanswered" { // no fault of this lab keeps an owner's answers away and lets its other frames pass
			t.Errorf("%s says %q", s.Node, f.Message)
		}
		if !slices.ContainsFunc(report.Findings,
			func(r doctor.Finding) bool { return r.ID == f.ID && r.Severity >= doctor.Warning }) {
			t.Errorf("%s says %q, and its doctor nothing of %s: %+v", s.Node, f.Message, f.ID, report.Findings)
		}
	}
	voters, _ := s.VoterCounts()
	if broken := report.Broken > 0; worst >= diagnose.Outage && !broken || worst == diagnose.Healthy && broken {
		t.Errorf("%s says %s, and its doctor found %d that would break a failover", s.Node, worst, report.Broken)
	} else if may := diagnose.FaultTolerance(s.Members); voters > 2 && may < 1 &&
		(diagnose.WaitReason(s) == "" || worst == diagnose.Healthy && !slices.ContainsFunc(s.Members, behind)) {
		t.Errorf("%s says %s and to wait %q, and %d may fail", s.Node, worst, diagnose.WaitReason(s), may)
	}
}

// behind reports whether a node still lacks something that was decided. After each decision that is
// so for a moment, and nothing is wrong then.
func behind(m nodestatus.MemberStatus) bool { return m.Lagging }

// wantNoFalseOK fails the test if a status was OK although the client's requests had been lost for
// more than two leases and a second, and were still lost a second later.
func checkNoFalseOK(t *testing.T, c *lab.Cluster, seen []glance, from, to lab.Instant) {
	t.Helper()
	late := 2*c.Options().Lease + time.Second
	for _, lost := range lostRequests(c.Client.Trace(), from, to) {
		for _, g := range seen {
			if g.Grade == diagnose.Healthy && g.from > lost.From.Add(late) && g.to.Add(time.Second) < lost.To {
				t.Errorf("%s says %q %v after the client's requests began to be lost, which continued for another %v",
					g.node, g.Message, g.from.Sub(lost.From), lost.To.Sub(g.from))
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
		t.Errorf("lostRequests = %v, want %v", got, want)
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
	until(t, "the status is OK", eventually.Slack, func() bool { return summary().Grade == diagnose.Healthy })
	cut := c.OtherNode(owner)
	filter(t, cut.Host, "table inet firewall { chain in { type filter hook input priority 0; meta l4proto tcp drop; }; }")
	until(t, "the status names the voter", eventually.Slack, func() bool {
		s := summary()
		return s.Grade == diagnose.Warning && strings.Contains(s.Message, "cannot connect over TCP") &&
			strings.Contains(s.Message, cut.Name) && strings.Contains(s.Basis, "no fault tolerance")
	})
	filter(t, cut.Host, "delete table inet firewall")
	until(t, "the status is OK again", eventually.Slack, func() bool { return summary().Grade == diagnose.Healthy })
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
	if slices.ContainsFunc(all,
		func(s nodestatus.Status) bool { return slices.ContainsFunc(s.Members, isSuspectAlive) }) {
		add(suspect)
	}
	return all
}

// awaitSameVerdict waits until all reachable nodes give the same verdict while the fault lasts.
func awaitSameVerdict(ctx context.Context, inj *lab.Injection) error {
	for deadline := lab.Now().Add(eventually.Slack); ; {
		var headlines []string
		grades := map[diagnose.Grade]bool{}
		for _, s := range reachableStatuses(ctx, inj.Cluster, inj.Node) {
			summary := diagnose.Summarize(s, diagnose.Findings(s))
			grades[summary.Grade] = true
			headlines = append(headlines, fmt.Sprintf("%s: %s: %s", s.Node, summary.Grade, summary.Message))
		}
		if len(grades) <= 1 {
			return nil
		}
		if lab.Now() > deadline {
			return fmt.Errorf("the nodes give different verdicts:\n%s", strings.Join(headlines, "\n"))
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
		order(t, c, owner, 0, nil, "drain", n.Name, "--socket", owner.Socket)
	}
	const text = "no other node can take over " + lab.Group
	for _, n := range c.Nodes {
		problem(t, n, eventually.Slack, text)
		until(t, n.Name+" counts the missing standby once", eventually.Slack, func() bool {
			_, scraped := fetch(t, n, "/metrics")
			return hasAll(scraped, "\nquorate_problems 1\n", `id="standby"} 1`) &&
				!strings.Contains(scraped, `id="problem"`)
		})
	}

	var found []doctor.Finding
	for _, f := range (&clinic{Cluster: c, owner: owner}).examine(t).Findings {
		if strings.Contains(f.Message, "no other node can take over") {
			found = append(found, f)
		}
	}
	if len(found) != 1 || found[0].ID != "standby" {
		t.Errorf("doctor reports %+v, want one finding with the id standby", found)
	}

	order(t, c, owner, 0, nil, "undrain", standbys[0].Name, "--socket", owner.Socket)
	until(t, "the problem is gone", eventually.Slack, func() bool {
		_, scraped := fetch(t, owner, "/metrics")
		return strings.Contains(scraped, "\nquorate_problems 0\n")
	})
}
