package findinglog

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
)

// A rig updates a Logger every two seconds of virtual time, with the status of the node n2.
type rig struct {
	t      *testing.T
	logger *Logger
	out    strings.Builder
	now    time.Time
	status nodestatus.Status
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, now: time.Unix(1, 0)}
	r.logger = New(slog.New(slog.NewTextHandler(&r.out, nil)))
	r.status = nodestatus.Status{Node: "n2", ClusterID: "c", State: nodestatus.NodeRunning, Quorum: true, Ready: true}
	return r
}

// run presents the findings for the given number of seconds.
func (r *rig) run(seconds int, findings ...diagnose.Finding) {
	for range seconds / 2 {
		r.now = r.now.Add(2 * time.Second)
		r.logger.update(r.now, &r.status, findings)
	}
}

// want checks that each line since the last call contains the corresponding text.
func (r *rig) want(situation string, texts ...string) {
	r.t.Helper()
	lines := strings.FieldsFunc(r.out.String(), func(c rune) bool { return c == '\n' })
	ok := len(lines) == len(texts)
	for i := 0; ok && i < len(lines); i++ {
		ok = strings.Contains(lines[i], texts[i])
	}
	if !ok {
		r.t.Errorf("%s: the log is\n%swant lines with %q", situation, &r.out, texts)
	}
	r.out.Reset()
}

func newFinding(code nodestatus.Code, severity finding.Severity, node string, groups ...string) diagnose.Finding {
	subject := nodestatus.Subject{Node: node}
	return diagnose.Finding{ID: finding.ID(code), Code: code, Severity: severity, Subject: subject, Groups: groups}
}

func groupNames(from, to int) (names []string) {
	for i := from; i < to; i++ {
		names = append(names, fmt.Sprintf("g%04d", i))
	}
	return names
}

const began, ended = "finding began", "finding ended"

func TestOutageFromStatus(t *testing.T) {
	r := newRig(t)
	r.status.Leader = "n2"
	r.status.VIPs = []nodestatus.VIPStatus{{Name: "web", State: nodestatus.GroupUnowned, Epoch: 3}}
	r.logger.Update(r.now, r.status)
	r.logger.Update(r.now.Add(2*time.Second), r.status)
	r.want("web has no owner", `level=ERROR msg="finding began" id=group code=unowned grade=outage group=web `+
		`what="web: the VIP is down: no node owns it" do="check again shortly`)
}

func TestChangeOfSeverity(t *testing.T) {
	r := newRig(t)
	warning := newFinding("node-silent", finding.Warning, "n1")
	r.run(20, warning)
	r.want("a lasting warning", `level=WARN msg="finding began" id=node-silent code=node-silent grade=warning node=n1`)
	r.run(20, newFinding("node-silent", finding.Outage, "n1"))
	r.want("the warning became an outage", "level=ERROR")
	r.run(20, warning)
	r.want("the outage became a warning", "grade=outage node=n1 lasted=20s")
	r.run(20)
	r.want("the warning is gone", `level=INFO msg="finding ended" id=node-silent code=node-silent grade=warning`)
	r.run(70)
	if n := len(r.logger.conditions); n != 0 {
		t.Errorf("the logger has %d conditions a minute after the last one ended, want 0", n)
	}
}

func TestNormalOperationIsSilent(t *testing.T) {
	r := newRig(t)
	down := newFinding("owner-not-serving", finding.Outage, "n1", "web")
	r.status.Quorum = false
	r.run(20, newFinding("not-formed", finding.Outage, ""))
	r.want("start")
	r.status.Quorum = true
	r.run(6, newFinding("node-silent", finding.Warning, "n1"))
	r.want("restart of a peer")
	r.run(2, down)
	r.run(30, newFinding("waiting-for-hook", finding.Outage, "n1", "web"))
	r.want("planned move with a slow hook")
	for i := 0; i < 2000; i += 250 {
		r.run(2, newFinding(down.Code, down.Severity, "n1", groupNames(i, i+250)...))
	}
	r.want("drain of 2,000 groups")
	r.status.State = nodestatus.NodeStopping
	r.run(60, down)
	r.want("shutdown")
}

func TestFailedStartIsLogged(t *testing.T) {
	r := newRig(t)
	r.status = nodestatus.Status{Node: "n2"}
	r.run(40, newFinding("no-quorum", finding.Outage, ""))
	r.want("no quorum for 40 s after the start", "level=ERROR")
}

func TestNothingEndsWithoutQuorum(t *testing.T) {
	r := newRig(t)
	r.run(10, newFinding("unowned", finding.Outage, "", "web"))
	r.status.Quorum = false
	r.run(60, newFinding("no-quorum", finding.Outage, ""))
	r.want("quorum lost during an outage", began)
}

func TestFlapping(t *testing.T) {
	for seconds, want := range map[int][]string{2: {began, ended}, 10: {began, ended, began, ended}} {
		r := newRig(t)
		for range 100 {
			r.run(seconds, newFinding("no-lan", finding.Outage, "n1", "web"))
			r.run(seconds)
		}
		r.run(70)
		r.want(fmt.Sprintf("a finding that changes every %d s", seconds), want...)
	}
}

func TestManyGroups(t *testing.T) {
	r := newRig(t)
	r.run(10, newFinding("unowned", finding.Outage, "", groupNames(0, 2000)...))
	r.want("2,000 groups are down", `groups="g0000, `)
	r.run(10, newFinding("unowned", finding.Outage, "", "g0000"))
	r.want("all but the first are up", `ended" id=unowned code=unowned grade=outage groups="g0001, `)
}

func TestRateLimit(t *testing.T) {
	r := newRig(t)
	var all []diagnose.Finding
	for _, node := range groupNames(0, maxLinesPerMinute+1) {
		all = append(all, newFinding("node-silent", finding.Warning, node))
	}
	r.run(20, all...)
	r.want("too many warnings", append(strings.Fields(strings.Repeat("began ", maxLinesPerMinute)), "too many")...)
	all = append(all, newFinding("unowned", finding.Outage, "", "web"))
	r.run(10, all...)
	r.want("an outage in the same minute", "level=ERROR")
	r.run(60, all...)
	r.want("the next minute", "node=g0030")
}

func TestLoggedAtSource(t *testing.T) {
	r := newRig(t)
	r.run(20, newFinding(nodestatus.CodeDiskFailed, finding.Warning, "n2"),
		newFinding("hook-failed", finding.Warning, "n2", "web"), newFinding("hook-failed", finding.Warning, "n1", "db"))
	r.want("failures on this node and on n1", "node=n1 group=db")
	r.run(20)
	r.want("the failures are gone", "node=n1 group=db lasted", "node=n2 group=web lasted")
}
