package diagnose

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// describeFindings formats each finding as CODE@NODE<CAUSE.
func describeFindings(all []Finding) []string {
	return slicesx.Map(all, func(f Finding) string {
		text := string(f.Code) + humanize.Prefixed("@", f.Node)
		for _, cause := range f.CausedBy {
			text += "<" + string(cause)
		}
		return text
	})
}

// isolate makes the reporting node of a healthyStatus lose contact with the others.
func isolate(s *nodestatus.Status) {
	s.Quorum = false
	s.Members[1].Alive = false
	s.Members[2].Alive = false
	s.VIPs[0].State = nodestatus.GroupWaiting
	s.VIPs[0].Open = false
	s.VIPs[1].Open = false
}

// incidents are changes to a healthyStatus, with the findings that they must cause, in order.
var incidents = map[string]struct {
	change func(*nodestatus.Status)
	want   []string
}{
	"this node is isolated": {isolate, []string{
		"no-quorum", "vip-unknown@n1<no-quorum", "vip-unknown@n1<no-quorum", "node-silent@n2", "node-silent@n3",
	}},
	"the node address is gone": {func(s *nodestatus.Status) {
		isolate(s)
		s.NodeAddressMissing = "not an address of this host"
	}, []string{
		"address-gone@n1", "no-quorum<address-gone", "vip-unknown@n1<no-quorum", "vip-unknown@n1<no-quorum",
		"node-silent@n2<address-gone", "node-silent@n3<address-gone",
	}},
	"the node address is gone from the interface of a VIP": {func(s *nodestatus.Status) {
		s.NodeAddressMissing = "not an address of this host"
		s.VIPs[0].Problem = "interface eth0 has lost its own IPv4 address"
		s.VIPs[0].ProblemCode = "no-source-address"
	}, []string{"address-gone@n1", "no-source-address@n1<address-gone"}},
	"one node has another key, and one is down": {func(s *nodestatus.Status) {
		isolate(s)
		s.Members[2].Address = "10.0.0.3:7950"
		s.Links = []nodestatus.LinkStatus{{Address: "10.0.0.3:7950", State: "other-key"}}
	}, []string{
		"other-key", "no-quorum<other-key", "vip-unknown@n1<no-quorum", "vip-unknown@n1<no-quorum",
		"node-silent@n2", "node-silent@n3<other-key",
	}},
	"the cables of the node address and of another LAN are pulled": {func(s *nodestatus.Status) {
		s.NodeInterface = &nodestatus.InterfaceStatus{Name: "eth0", Up: true}
		for i, link := range []string{"eth0.10", "eth2"} {
			s.VIPs[i].Problem = link + " has no carrier"
			s.VIPs[i].ProblemCode = "no-carrier"
			s.VIPs[i].DownInterface = link
		}
	}, []string{"node-interface-down@n1", "no-carrier@n1", "no-carrier@n1<node-interface-down"}},
	"an owner is down": {func(s *nodestatus.Status) {
		s.Members[1].Alive = false
		s.VIPs[1].Open = false
	}, []string{"node-silent@n2", "owner-not-serving@n2<node-silent"}},
	"a group is down, and so is an unrelated node": {func(s *nodestatus.Status) {
		s.Members[2].Alive = false
		s.VIPs[1].Open = false
	}, []string{"owner-not-serving@n2", "node-silent@n3"}},
	"the disk is full": {func(s *nodestatus.Status) {
		s.Ready = false
		s.AddProblem(nodestatus.CodeLeaseBoundNotSaved, "no space")
		s.AddProblem(nodestatus.CodeDiskFailed, "no space")
	}, []string{"disk-failed@n1", "lease-bound-not-saved@n1<disk-failed", "not-ready@n1<disk-failed"}},
	"the service fails on the owner and on this node, and a node is down": {func(s *nodestatus.Status) {
		s.Members[2].Alive = false
		v := &s.VIPs[1]
		v.OwnerFailing = true
		v.Failing = true
		v.FailingReasons = []string{"check sql: refused"}
		v.Problem = "a sentence that differs from the reasons"
		v.ProblemCode = nodestatus.CodeFailing
	}, []string{"owner-failing@n2", "node-silent@n3", "check@n1"}},
	"a setting explains only the owner's own unanswered VIP": {func(s *nodestatus.Status) {
		s.VIPs[0].Addresses = []string{"10.0.0.200/24"}
		s.VIPs[0].Unanswered = []string{"n3"}
		s.VIPs[1].Unanswered = []string{"n3"}
		s.Settings = []nodestatus.SettingStatus{{ID: "arp-ignore", Addresses: []string{"10.0.0.200"}}}
	}, []string{"arp-ignore@n1", "unanswered@n2", "unanswered@n1<arp-ignore"}},
	"a setting for another VIP does not hide an outage": {func(s *nodestatus.Status) {
		s.VIPs[0].Unanswered = []string{"n3"}
		s.Settings = []nodestatus.SettingStatus{{ID: "arp-ignore", Addresses: []string{"10.0.0.201"}}}
	}, []string{"unanswered@n1", "arp-ignore@n1"}},
	"an automatic removal leaves two of three voters": {func(s *nodestatus.Status) {
		s.Members[2].Voter = false
		s.Members[2].Alive = false
		s.ConfiguredNodes = 3
		s.AwaitedSuccessors = []string{"n4"}
	}, []string{"successor-missing", "node-silent@n3", "voters-missing<successor-missing"}},
}

func TestCausesAndOrder(t *testing.T) {
	for name, tc := range incidents {
		s := healthyStatus()
		tc.change(&s)
		if got := describeFindings(Findings(s)); !slices.Equal(got, tc.want) {
			t.Errorf("%s: Findings() = %q, want %q", name, got, tc.want)
		}
	}
}

// TestHeadlineJustifiesVerdict combines the incidents in pairs. The first finding must have the
// verdict's severity, and every cause must come before its effects.
func TestHeadlineJustifiesVerdict(t *testing.T) {
	for firstName, first := range incidents {
		for secondName, second := range incidents {
			s := healthyStatus()
			first.change(&s)
			second.change(&s)
			all := Findings(s)
			if got, want := all[0].Severity.Verdict(), Verdict(all); got != want {
				t.Errorf("%s, and %s: the first finding has severity %s, want %s", firstName, secondName, got, want)
			}
			for i, f := range all {
				isCause := func(c Finding) bool { return slices.Contains(f.CausedBy, c.Code) }
				if len(f.CausedBy) > 0 && !slices.ContainsFunc(all[:i], isCause) {
					t.Errorf("%s, and %s: Findings() = %q, want %s after its cause",
						firstName, secondName, describeFindings(all), f.Code)
				}
			}
		}
	}
}

// TestExplanationsHaveNoCycle guards against findings that hide each other.
func TestExplanationsHaveNoCycle(t *testing.T) {
	var causes codes
	for _, e := range explanations {
		causes = append(causes, e.causes...)
		for _, effect := range e.effects {
			if slices.Contains(causes, effect) {
				t.Errorf("%s is an effect of %q after it was a cause, want its causes listed first", effect, e.causes)
			}
		}
	}
}

// TestProbeCauses checks which findings doctor hides, and which similar ones stay visible.
func TestProbeCauses(t *testing.T) {
	on := func(node, code string, s finding.Severity) Finding {
		return newFinding(finding.ID(code), s, "", "").about(node)
	}
	path := func(from, to, code string) Finding {
		f := on(from, code, finding.Broken)
		f.To = to
		return f
	}
	noStandby := func(members ...nodestatus.MemberStatus) Finding {
		return noStandbyFinding(nodestatus.Status{Members: members}, &nodestatus.VIPStatus{Owner: "n1"})
	}
	n2 := nodestatus.MemberStatus{Name: "n2"}
	drained := nodestatus.MemberStatus{Name: "n3", Drained: true}
	for _, tc := range []struct {
		cause, effect Finding
		want          bool
	}{
		{on("n1", "key-file", finding.Broken), on("n1", "daemon", finding.Broken), true},
		{on("n1", "by-hand", finding.Warning), on("n1", "daemon", finding.Broken), false},
		{on("n1", "config", finding.Warning), on("n1", "reload-incomplete", finding.Warning), true},
		{on("n1", "capabilities", finding.Broken), on("n1", "fence", finding.Note), true},
		{on("n1", "capabilities", finding.Broken), on("n1", "fence", finding.Warning), false},
		{on("n2", "check-program", finding.Broken), on("n2", "unfit-check-failed", finding.Warning), true},
		{on("n2", "check-program", finding.Broken), on("n2", "owner-failing", finding.Warning), false},
		{on("n2", "program", finding.Broken), on("n2", "stop-hook-failed", finding.Warning), false},
		{on("n2", "device", finding.Broken), on("n2", "unfit-no-carrier", finding.Warning), true},
		{on("n2", "device", finding.Broken), on("n3", "unfit-no-carrier", finding.Warning), false},
		{on("n2", "device", finding.Broken), on("n2", "unfit-check-failed", finding.Warning), false},
		{on("n2", "device", finding.OK), on("n2", "unfit-no-carrier", finding.Warning), false},
		{on("n2", "disk", finding.Broken), on("n2", "node-unable", finding.Warning), true},
		{on("n2", "disk", finding.Warning), on("n2", "node-unable", finding.Warning), false},
		{path("n1", "n2", "tcp"), on("n2", "node-silent", finding.Broken), true},
		{path("n1", "n2", "tcp"), on("n2", "node-silent", finding.Outage), false},
		{path("n1", "n2", "tcp"), on("n3", "node-silent", finding.Broken), false},
		{path("n2", "n1", "udp"), path("n1", "n2", "node-silent"), true},
		{path("n2", "n1", "udp"), path("n1", "n3", "node-silent"), false},
		{path("n1", "n2", "lan"), on("n2", "no-lan", finding.Warning), true},
		{path("n1", "n2", "forged-mac"), on("n1", "unanswered", finding.Outage), true},
		{path("n1", "n2", "forged-mac"), on("n2", "unanswered", finding.Outage), false},
		{on("n2", "node-silent", finding.Broken), noStandby(n2), true},
		{on("n2", "node-silent", finding.Broken), noStandby(n2, drained), false},
	} {
		all := []Finding{tc.cause, tc.effect}
		links := findLinks(all)
		adjustSeverities(all, raiseCauses(links))
		attachEffects(all, severeEnough(links, finding.Severity.ForDoctor))
		if got := len(all[1].CausedBy) > 0; got != tc.want {
			t.Errorf("%s %v (severity %d) explains %s %v (severity %d): %t, want %t", tc.cause.Code, tc.cause.Subject,
				tc.cause.Severity, tc.effect.Code, tc.effect.Subject, tc.effect.Severity, got, tc.want)
		}
	}
}

// failCheck makes a health check fail on the reporting node for the groups of a healthyStatus, which n2 owns.
func failCheck(s *nodestatus.Status, reasons ...string) {
	for i, reason := range reasons {
		v := &s.VIPs[i]
		v.Owner = "n2"
		v.SetFailures([]nodestatus.Failure{{Text: reason, Output: "secret"}}, nil)
		v.Failing = true
		v.FailingCode = codeCheckFailed
		v.Problem = reason
		v.ProblemCode = nodestatus.CodeFailing
	}
}

func TestOneFaultInSeveralGroups(t *testing.T) {
	for second, want := range map[string][]string{
		"check proxy: refused": {"check@n1", "check@n1<check"},
		"check sql: refused":   {"check@n1", "check@n1"},
	} {
		s := healthyStatus()
		failCheck(&s, "check proxy: refused", second)
		if got := describeFindings(Findings(s)); !slices.Equal(got, want) {
			t.Errorf("with %q in the second group, Findings() = %q, want %q", second, got, want)
		}
	}
}

// TestDetailsCompleteAFinding checks that a peer's note is no finding by itself, and has no output of a program.
func TestDetailsCompleteAFinding(t *testing.T) {
	sender := healthyStatus()
	failCheck(&sender, "check proxy: refused")
	s := healthyStatus()
	s.Node = "n2"
	s.Members[0].Findings = FindingsToReport(sender)
	if got := Findings(s); len(got) > 0 {
		t.Errorf("with only the note, Findings() = %+v, want none", got)
	}
	s.Members[0].Ineligible = map[string][]string{"check-failed": {"web"}}
	const want = "node n1 is ineligible to take over web: check-failed (check proxy: refused)"
	if got := Findings(s); len(got) != 1 || got[0].Message != want {
		t.Errorf("Findings() = %+v, want one with the message %q", got, want)
	}
}

func TestDoctorDefersToForecast(t *testing.T) {
	for _, tc := range []struct {
		name      string
		result    nodestatus.Result
		id        finding.ID
		node      string
		isInput   bool
		want      finding.Severity
		uncertain bool
	}{
		{"a spare node", nodestatus.ResultHealthy, finding.Device, "n3", false, finding.Warning, false},
		{"the successor", nodestatus.ResultHealthy, finding.Device, "n2", false, finding.Broken, false},
		{"a slow voter", nodestatus.ResultHealthy, finding.Disk, "n3", false, finding.Broken, false},
		{"a harmless known fault", nodestatus.ResultHealthy, finding.Disk, "n1", true, finding.Warning, false},
		{"a fatal known fault", nodestatus.ResultDown, finding.Device, "n3", true, finding.Broken, false},
		{"a known fault in doubt", nodestatus.ResultUnknown, finding.Disk, "n2", true, finding.Broken, true},
		{"another fault in doubt", nodestatus.ResultUnknown, finding.MTU, "n2", false, finding.Broken, false},
	} {
		forecast := &nodestatus.Forecast{IfFails: nodestatus.Outcome{Result: tc.result, Successors: []string{"n2"}}}
		st := nodestatus.Status{VIPs: []nodestatus.VIPStatus{{Owner: "n1", Open: true, Forecast: forecast}}}
		f := newFinding(tc.id, finding.Broken, "", "").about(tc.node)
		f.isForecastInput = tc.isInput
		all := []Finding{f}
		o := outlookOf(st, nil)
		adjustSeverities(all, o.lowerHarmless)
		uncertain := o.isUncertain(all)
		if got := all[0].Severity; got != tc.want || uncertain != tc.uncertain {
			t.Errorf("%s: the severity is %s and uncertain is %t, want %s and %t", tc.name, got, uncertain, tc.want, tc.uncertain)
		}
	}
}
