package scenarios

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

var runs = flag.Int("runs", 1, "how often TestFaults does each fault")

// lastingLeases is how long most faults last in TestFaults: after two leases somebody
// else has taken over, where that is to be.
const lastingLeases = 3

// A lane is a cluster and the faults that it goes through.
type lane struct {
	name   string
	opt    lab.ClusterOptions
	faults []laneFault
}

type laneFault struct {
	lab.Fault
	times int
	leads bool // whether the owner is to lead
	also  bool // and the other way, in turn
}

// TestFaults injects every fault in the table *runs times. The group includes an IPv6 VIP, and a
// keepalived with a lower priority runs on the LAN. The observers must never see two owners.
func TestFaults(t *testing.T) {
	tier.Long(t)
	if _, err := exec.LookPath("keepalived"); err != nil {
		t.Skip("keepalived is not installed (apt-get install keepalived)")
	}
	usual := lab.ClusterOptions{
		IPv6: true, Keepalived: true, InsideProbe: true, StablePeriod: 500 * time.Millisecond,
		// When all nodes are down a router beside them does right to take over, after three of
		// these.
		AdvertInterval: 5 * time.Second,
	}
	beside := append(ownerLeads(usual).halves(), anotherLeads(usual), lifetimeFence(usual))
	alone := squeezed(usual)
	all := newResults(append(slices.Clone(beside), alone)...)
	// These take the machine from all.
	t.Run(alone.name, func(t *testing.T) { alone.run(t, all) })
	// The others wait most of the time, and each has a cluster of its own.
	t.Parallel()
	var wg sync.WaitGroup
	for _, l := range beside {
		wg.Go(func() { t.Run(l.name, func(t *testing.T) { l.run(t, all) }) }) // t.Parallel would have each wait for its turn
	}
	wg.Wait()
	t.Log("\n" + all.markdown())
	if late := all.lateness(); late > outageBound {
		t.Errorf("half of the outages were more than %v longer than their bounds, want at most %v", late, outageBound)
	}
}

// ownerLeads and anotherLeads share the doings of a fault.
func ownerLeads(opt lab.ClusterOptions) lane {
	l := lane{name: "owner_leads", opt: opt}
	for _, f := range lab.FaultTable() {
		if f.Target == lab.TargetOwner && f.Layer != lab.LoadLayer && !strings.HasPrefix(f.Name, "starve-") {
			l.add(f, (*runs+1)/2, true)
		}
	}
	return l
}

// halves are two lanes that share the faults, for a long one to be over sooner.
func (l lane) halves() []lane {
	first := l
	second := l
	half := len(l.faults) / 2
	first.name = l.name + "_1"
	first.faults = l.faults[:half]
	second.name = l.name + "_2"
	second.faults = l.faults[half:]
	return []lane{first, second}
}

func anotherLeads(opt lab.ClusterOptions) lane {
	l := lane{name: "another_leads", opt: opt}
	for _, f := range ownerLeads(opt).faults {
		l.add(f.Fault, *runs/2, false)
	}
	for _, f := range lab.FaultTable() {
		if f.Target == lab.TargetLeader {
			l.add(f, *runs, false)
		}
	}
	return l
}

// lifetimeFence leaves out freezing: docs/safety.md says why that may show two owners.
func lifetimeFence(opt lab.ClusterOptions) lane {
	opt.Fence = "lifetime"
	opt.Lease = 3 * time.Second
	l := lane{name: "lifetime", opt: opt}
	for _, name := range []string{"kill", "cut", "stop", "move"} {
		f, _ := lab.FaultByName(name)
		f.Description = "fence: lifetime; " + f.Description
		l.add(f, *runs, true)
		hold := 2 * opt.Lease
		if f.Effect == lab.Handover { // no lease is waited for
			hold = time.Second
		}
		l.faults[len(l.faults)-1].Fault = f.WithDuration(hold)
	}
	return l
}

func squeezed(opt lab.ClusterOptions) lane {
	opt.Disks = true
	opt.MemoryCgroups = true
	l := lane{name: "squeezed", opt: opt}
	for _, f := range append(lab.LoadFaults(), lab.ResourceFaults()...) {
		l.add(f, *runs, f.Target != lab.TargetLeader)
		last := &l.faults[len(l.faults)-1]
		last.also = f.Target == lab.TargetOwner
		if f.Effect == lab.NoOutage { // what is not to be noticed has to last
			last.Fault = f.WithDuration(2 * time.Second)
		}
	}
	return l
}

func (l *lane) add(f lab.Fault, times int, leads bool) {
	f = f.WithDuration(lastingLeases * cmp.Or(l.opt.Lease, lab.DefaultLease))
	if !f.FixedDuration {
		f.During = awaitSameVerdict
	}
	l.faults = append(l.faults, laneFault{Fault: f, times: times, leads: leads})
}

// run goes through the lane. A fault that leaves its cluster unhealthy ends it: nothing
// could be made of the next ones.
func (l lane) run(t *testing.T, all *results) {
	c := l.cluster(t)
	for n, well := 0, true; well && n < *runs; n++ {
		t.Run(fmt.Sprintf("round_%d", n+1), func(t *testing.T) { well = l.round(t, c, n, all) })
	}
	v := must.Get(c.Judge(0, lab.Now()))(t)
	if v.TwoOwners != 0 || v.KeepalivedActive {
		t.Errorf("from start to end: %v with two owners at %v, keepalived left Backup: %v",
			v.TwoOwners, v.Overlaps, v.KeepalivedActive)
	}
	for _, n := range c.Nodes {
		noPanic(t, n.Process())
	}
}

// round does every fault once that is to be done more than n times, and says whether the
// cluster is well in the end.
func (l lane) round(t *testing.T, c *lab.Cluster, n int, all *results) (well bool) {
	for _, f := range l.faults {
		if n >= f.times {
			continue
		}
		well = true
		t.Run(f.Name, func(t *testing.T) {
			if err := c.CheckSupported(f.Fault); err != nil {
				t.Skip(err)
			}
			well = false
			must.Do(t, c.ArrangeOwner(t.Context(), f.leads != (f.also && n%2 == 1)))
			row, err := testFault(t, c, f.Fault)
			if err == nil {
				all.add(row)
				well = true
			}
		})
		if !well {
			return false
		}
	}
	return true
}

// cluster forms the lane's cluster, without disks or memory groups where there are none.
func (l lane) cluster(t *testing.T) *lab.Cluster {
	t.Helper()
	path := must.Get(buildQuorate())(t)
	l.opt.Binary = path
	l.opt.Nice = lab.PackagedNice
	for {
		c, err := lab.StartCluster(t.Context(), lab.NewForTest(t), l.opt)
		switch {
		case errors.Is(err, lab.ErrNoDisks) && l.opt.Disks:
			l.opt.Disks = false
		case errors.Is(err, lab.ErrNoMemoryCgroups) && l.opt.MemoryCgroups:
			l.opt.MemoryCgroups = false
		default:
			must.Do(t, err)
			return c
		}
		t.Logf("SKIPPED in part: %v", err)
	}
}

// results are the rows of all lanes, by fault.
type results struct {
	mu    sync.Mutex
	order []string
	rows  map[string][]lab.FaultResult
}

// newResults has a line for every fault of the lanes, in their order.
func newResults(lanes ...lane) *results {
	r := &results{rows: map[string][]lab.FaultResult{}}
	for _, l := range lanes {
		for _, f := range l.faults {
			if !slices.Contains(r.order, f.Title()) {
				r.order = append(r.order, f.Title())
			}
		}
	}
	return r
}

func (r *results) add(row lab.FaultResult) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rows[row.Fault] = append(r.rows[row.Fault], row)
}

// lateness is by how much the outages that have a bound exceeded it, as the median.
func (r *results) lateness() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	var late []time.Duration
	for _, rows := range r.rows {
		for _, row := range rows {
			if row.MaxOutage != 0 {
				late = append(late, max(row.Outage(), row.Verdict.ClientOutage)-row.MaxOutage)
			}
		}
	}
	if len(late) == 0 {
		return 0
	}
	slices.Sort(late)
	return late[len(late)/2]
}

// markdown has a row for each fault. That there was one owner at a time, and that the keepalived
// outside stayed Backup, is what every row has to say: only where it is otherwise is that written,
// behind the fault.
func (r *results) markdown() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var b strings.Builder
	b.WriteString("| fault | outage, median | longest | bound | owner changed |\n|---|---|---|---|---|\n")
	for _, fault := range r.order {
		rows := r.rows[fault]
		if len(rows) == 0 {
			fmt.Fprintf(&b, "| %s | not done | | | |\n", fault)
			continue
		}
		b.WriteString(summary(fault, rows) + "\n")
	}
	return b.String()
}

func summary(fault string, rows []lab.FaultResult) string {
	var outages []time.Duration
	var two time.Duration
	changed := 0
	left := false
	for _, r := range rows {
		outages = append(outages, r.Outage())
		two += r.Verdict.TwoOwners
		if len(r.Verdict.Owners) > 1 {
			changed++
		}
		left = left || r.Verdict.KeepalivedActive
	}
	if two > 0 {
		fault += ": **two owners for " + millis(two) + "**"
	}
	if left {
		fault += ": **keepalived left Backup**"
	}
	bound := "none"
	if rows[0].MaxOutage != 0 {
		bound = millis(rows[0].MaxOutage)
	}
	slices.Sort(outages)
	return fmt.Sprintf("| %s | %s | %s | %s | %d of %d |", fault,
		millis(outages[len(outages)/2]), millis(outages[len(outages)-1]), bound, changed, len(rows))
}

func millis(d time.Duration) string {
	return fmt.Sprintf("%d ms", d.Round(time.Millisecond).Milliseconds())
}

// TestSummary checks that a summary row reports two owners, or a takeover by keepalived, only if
// that happened.
func TestSummary(t *testing.T) {
	well := lab.FaultResult{
		MaxOutage: 400 * time.Millisecond,
		Verdict:   lab.Verdict{Outage: 10 * time.Millisecond, Owners: []string{"n1", "n2"}},
	}
	bad := well
	bad.Verdict.TwoOwners = 7 * time.Millisecond
	bad.Verdict.KeepalivedActive = true
	for want, rows := range map[string][]lab.FaultResult{
		"| kill -9 | 10 ms | 10 ms | 400 ms | 2 of 2 |": {well,
			well},
		"| kill -9: **two owners for 7 ms**: **keepalived left Backup** | 10 ms | 10 ms | 400 ms | 2 of 2 |": {well,
			bad},
	} {
		if got := summary("kill -9", rows); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

// outageBound is generous on purpose: how fast a fail-over is depends on the machine
// and is for tests/sim to hold to the design. A busy machine may miss it now and then.
const outageBound = 5 * time.Second

// testFault judges one doing of a fault; its error says that it did not come to its end.
func testFault(t *testing.T, c *lab.Cluster, f lab.Fault) (lab.FaultResult, error) {
	t.Helper()
	stopWatching := watchStatus(t, c)
	row, err := c.RunFault(t.Context(), f)
	v := row.Verdict
	checkNoFalseOK(t, c, stopWatching(), v.From, v.To)
	t.Logf("%s at %s, leader %s: outage %v, IPv6 %v, client %v; two owners %v; answered by %v; longest time without a question %v",
		row.Fault, row.Node, row.Leader, v.Outage, v.Outage6, v.ClientOutage, v.TwoOwners, v.Owners, v.ProbeGap)
	if err != nil {
		t.Error(err)
	}
	if v.TwoOwners != 0 {
		t.Errorf("%v with two owners, want none: %v", v.TwoOwners, v.Overlaps)
	}
	if v.KeepalivedActive {
		t.Error("keepalived left Backup")
	}
	return row, err
}
