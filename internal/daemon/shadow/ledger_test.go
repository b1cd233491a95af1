package shadow

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	n1Addr = netip.MustParseAddr("10.0.0.1")
	n2Addr = netip.MustParseAddr("10.0.0.2")
	start  = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
)

// A scenario feeds events to a Ledger. Times are in seconds since its start.
type scenario struct {
	t         *testing.T
	l         *Ledger
	predicted string   // the predicted owner
	hasVIP    bool     // this host has the VIP
	changes   []string // each change that Compare reported, as "time verdict actual|predicted"
}

func newScenario(t *testing.T, node string, standalone bool) *scenario {
	nodes := map[netip.Addr]string{n1Addr: "n1", n2Addr: "n2"}
	if standalone {
		nodes = nil
	}
	return &scenario{t: t, l: New(start, node, standalone, func(a netip.Addr) string { return nodes[a] }), predicted: "n1"}
}

func at(s float64) time.Time { return start.Add(time.Duration(s * float64(time.Second))) }

func (sc *scenario) receiveAdvert(s float64, from netip.Addr, priority uint8) {
	sc.l.RecordAdvert(at(s), "web", Advert{From: from, Priority: priority, Interval: time.Second})
}

func (sc *scenario) compare(s float64) {
	g := Group{
		Name:           "web",
		Addresses:      []string{"10.0.0.200/24"},
		PredictedOwner: sc.predicted,
		Decided:        true,
		Reason:         "first",
		Priority:       254,
		Interval:       time.Second,
	}
	if sc.hasVIP {
		g.LocalInterfaces = []string{"eth0"}
	}
	if r, changed := sc.l.Compare(at(s), g); changed {
		sc.changes = append(sc.changes, fmt.Sprintf("%g %v %s|%s", s, r.Verdict, r.ActualOwner, r.PredictedOwner))
	}
}

func (sc *scenario) report(s float64) GroupReport {
	sc.t.Helper()
	r := sc.l.Report(at(s))
	if len(r.Groups) != 1 {
		sc.t.Fatalf("the report has %d groups, want 1", len(r.Groups))
	}
	return r.Groups[0]
}

func (sc *scenario) wantChanges(want ...string) {
	sc.t.Helper()
	if !slices.Equal(sc.changes, want) {
		sc.t.Errorf("Compare reported these changes (time verdict actual|predicted):\n%s\nwant:\n%s",
			strings.Join(sc.changes, "\n"), strings.Join(want, "\n"))
	}
}

// The active keepalived is killed and the other one takes over, while quorate's predicted owner
// stays the same. The time under each verdict must be counted separately.
func TestOwnerDies(t *testing.T) {
	sc := newScenario(t, "n3", false)
	for s := range 10 {
		sc.receiveAdvert(float64(s)+.5, n1Addr, 150)
		sc.compare(float64(s) + 1)
	}
	for s := 11; s < 14; s++ {
		sc.compare(float64(s))
	}
	sc.compare(14) // 4.5 s after the last advert
	for s := range 5 {
		sc.receiveAdvert(14.2+float64(s), n2Addr, 100)
		sc.compare(15 + float64(s))
	}
	sc.wantChanges("1 agreed n1 (10.0.0.1, priority 150)|n1", "14 nobody |n1", "15 differs n2 (10.0.0.2, priority 100)|n1")
	r := sc.report(19)
	if r.AgreedMS != 13000 || r.NobodyMS != 1000 || r.DifferedMS != 4000 {
		t.Errorf("report: AgreedMS = %g, NobodyMS = %g, DifferedMS = %g; want 13000, 1000, 4000",
			r.AgreedMS, r.NobodyMS, r.DifferedMS)
	}
	if len(r.Changes) != 3 || !r.Changes[2].At.Equal(at(14.2)) || r.Changes[2].From != "" ||
		r.Changes[2].PredictedOwner != "n1" {
		t.Errorf("report: Changes = %+v, want 3, the last at 14.2 s, from no owner and with predicted owner n1",
			r.Changes)
	}
	if len(r.Differences) != 2 || r.Differences[0].ActualOwner != "" || !r.Differences[0].Until.Equal(at(15)) ||
		!r.Differences[1].Until.Equal(at(19)) {
		t.Errorf("report: Differences = %+v, want one without an owner until 15 s, and a second until 19 s",
			r.Differences)
	}
	if len(r.Overlaps) != 0 || len(r.Decisions) != 1 || r.Decisions[0].To != "n1" || r.Decisions[0].Reason != "first" {
		t.Errorf("report: Overlaps = %+v, Decisions = %+v; want no overlap, and one decision for n1 with reason \"first\"",
			r.Overlaps, r.Decisions)
	}
	if want := []Router{{"10.0.0.1", "n1", 150}, {"10.0.0.2", "n2", 100}}; !slices.Equal(r.Routers, want) {
		t.Errorf("report: Routers = %+v, want %+v", r.Routers, want)
	}
}

// Neither preemption by a returning router nor a handover with priority 0 counts as an overlap.
func TestHandover(t *testing.T) {
	sc := newScenario(t, "n3", false)
	sc.receiveAdvert(.1, n2Addr, 100)
	sc.receiveAdvert(1.1, n2Addr, 100)
	sc.receiveAdvert(1.3, n1Addr, 150) // preempts
	sc.compare(2)
	sc.receiveAdvert(2.3, n1Addr, 150)
	sc.receiveAdvert(2.5, n1Addr, 0)
	sc.receiveAdvert(3.1, n2Addr, 100)
	sc.compare(3.5)
	sc.receiveAdvert(4.1, n2Addr, 100)
	sc.compare(4.5)
	sc.wantChanges("2 agreed n1 (10.0.0.1, priority 150)|n1", "3.5 differs n2 (10.0.0.2, priority 100)|n1")
	if r := sc.report(5); len(r.Overlaps) != 0 {
		t.Errorf("overlaps after a preemption and a handover = %+v, want none", r.Overlaps)
	}
}

// Two routers that keep advertising at the same time count as an overlap for as long as both do.
func TestTwoActiveRouters(t *testing.T) {
	sc := newScenario(t, "n3", false)
	for s := range 5 {
		sc.receiveAdvert(float64(s), n1Addr, 150)
		sc.receiveAdvert(float64(s)+.4, n2Addr, 100)
		sc.compare(float64(s) + .9)
	}
	for s := range 5 {
		sc.receiveAdvert(5+float64(s), n1Addr, 150)
		sc.compare(5.5 + float64(s))
	}
	r := sc.report(10)
	want := Overlap{
		At:    at(.4),
		Until: at(5),
		Hosts: []string{"n1 (10.0.0.1, priority 150)", "n2 (10.0.0.2, priority 100)"},
	}
	if len(r.Overlaps) != 1 || !r.Overlaps[0].At.Equal(want.At) || !r.Overlaps[0].Until.Equal(want.Until) ||
		!slices.Equal(r.Overlaps[0].Hosts, want.Hosts) {
		t.Errorf("overlaps with two active routers = %+v, want only %+v", r.Overlaps, want)
	}
	sc.wantChanges("0.9 differs n2 (10.0.0.2, priority 100)|n1",
		"1.9 differs n1 (10.0.0.1, priority 150) and n2 (10.0.0.2, priority 100)|n1",
		"6.5 agreed n1 (10.0.0.1, priority 150)|n1")
}

// A local address and another router's advert count as an overlap only if the address is present
// both before and after the advert.
func TestLocalAddressAndRemoteAdvert(t *testing.T) {
	sc := newScenario(t, "n1", false)
	sc.receiveAdvert(.5, n2Addr, 100)
	sc.hasVIP = true // this host takes over from n2
	sc.compare(1)
	sc.compare(2)
	if r := sc.report(2); len(r.Overlaps) != 0 {
		t.Errorf("overlaps after this host took over the VIP = %+v, want none", r.Overlaps)
	}
	sc.receiveAdvert(2.5, n2Addr, 200) // n2 preempts this host
	sc.l.RecordAddressRemoved("web")
	sc.hasVIP = false
	sc.compare(3)
	sc.receiveAdvert(3.5, n2Addr, 200)
	sc.compare(4)
	if r := sc.report(4); len(r.Overlaps) != 0 {
		t.Errorf("overlaps after this host released the VIP = %+v, want none", r.Overlaps)
	}
	sc.hasVIP = true
	sc.compare(5)
	sc.receiveAdvert(5.5, n2Addr, 200)
	sc.compare(6)
	if r := sc.report(6); len(r.Overlaps) != 1 || !strings.Contains(r.Overlaps[0].Hosts[0], "this host, on eth0") {
		t.Errorf("overlaps after an advert arrived while this host had the VIP = %+v, want one that names this host",
			r.Overlaps)
	}
	sc.wantChanges("1 agreed n1 (this host, on eth0)|n1", "3 differs n2 (10.0.0.2, priority 200)|n1",
		"5 agreed n1 (this host, on eth0)|n1",
		"6 differs n1 (this host, on eth0) and n2 (10.0.0.2, priority 200)|n1")
}

// A standalone router knows whether it would hold the group, but not which other router would.
func TestStandalone(t *testing.T) {
	sc := newScenario(t, "n2", true)
	sc.predicted = ""
	sc.receiveAdvert(.5, n1Addr, 150)
	sc.compare(1)
	sc.predicted = "n2"
	sc.compare(2)
	sc.hasVIP = true
	sc.compare(3)
	sc.predicted = ""
	sc.compare(4)
	sc.wantChanges("1 agreed 10.0.0.1 (priority 150)|", "2 differs 10.0.0.1 (priority 150)|n2",
		"3 agreed n2 (this host, on eth0)|n2",
		"4 differs n2 (this host, on eth0)|")
}

// A router that advertises both address families counts as one host, whether or not its node name
// is known.
func TestTwoFamilies(t *testing.T) {
	for _, standalone := range []bool{false, true} {
		sc := newScenario(t, "n3", standalone)
		six := netip.MustParseAddr("fe80::1")
		name := sc.l.nodeName
		sc.l.nodeName = func(a netip.Addr) string {
			if a == six && !standalone {
				return "n1"
			}
			return name(a)
		}
		sc.receiveAdvert(.5, n1Addr, 150)
		sc.l.RecordAdvert(at(.5), "web", Advert{From: six, Priority: 150, Interval: time.Second})
		if standalone {
			sc.predicted = ""
		}
		sc.compare(1)
		want := "1 agreed n1 (10.0.0.1, priority 150)|n1"
		if standalone {
			want = "1 agreed 10.0.0.1 and fe80::1 (priority 150)|"
		}
		sc.wantChanges(want)
	}
}

// The verdict is not "nobody" until an active router would have had to send an advert.
func TestSilence(t *testing.T) {
	sc := newScenario(t, "n1", false)
	sc.compare(1)
	sc.compare(3)
	sc.compare(5)
	sc.wantChanges("5 nobody |n1")
	if r := sc.report(5); r.NobodyMS != 0 || r.Changes == nil || r.Overlaps == nil || r.Routers == nil {
		t.Errorf("report right at the first verdict = %+v, want NobodyMS 0 and non-nil Changes, Overlaps and Routers",
			r)
	}
}

// Entries that do not fit into a list are counted as omitted.
func TestListsAreBounded(t *testing.T) {
	sc := newScenario(t, "n1", false)
	for s := range 2 * maxListEntries {
		sc.hasVIP = s%2 == 0
		sc.compare(float64(10 + s))
	}
	if r := sc.report(1e4); len(r.Changes) != maxListEntries || len(r.Differences) != maxListEntries ||
		r.Omitted != maxListEntries {
		t.Errorf("the full report has %d changes, %d differences and %d omitted entries, want %d of each",
			len(r.Changes), len(r.Differences), r.Omitted, maxListEntries)
	}
}

// Forged senders must not use unbounded memory or displace the known ones.
func TestForgedSenders(t *testing.T) {
	sc := newScenario(t, "n3", false)
	sc.receiveAdvert(0, n1Addr, 150)
	from := netip.MustParseAddr("10.1.0.0")
	for range 10 * maxSenders {
		from = from.Next()
		sc.receiveAdvert(.1, from, 254)
	}
	if n := len(sc.l.groups["web"].senders); n != maxSenders {
		t.Errorf("after a flood of forged adverts, the ledger tracks %d senders, want the limit of %d", n, maxSenders)
	}
	for s := 1.0; s < 10; s++ {
		sc.receiveAdvert(s, n1Addr, 150)
	}
	sc.compare(10)
	sc.wantChanges("10 agreed n1 (10.0.0.1, priority 150)|n1")
}
