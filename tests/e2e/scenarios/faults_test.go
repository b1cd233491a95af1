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

var runs = flag.Int("runs", 1, "how often TestFaults injects each fault")

// faultLeases is the duration of most faults in TestFaults, in leases. Any failover completes
// within two leases.
const faultLeases = 3

// A lane is a cluster and the faults that are injected into it in order.
type lane struct {
	name   string
	opt    lab.ClusterOptions
	faults []laneFault
}

type laneFault struct {
	lab.Fault
	times     int
	leads     bool // the owner must be the Raft leader
	alternate bool // leads is inverted in every other round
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
		// While all nodes are down, the external router correctly takes over after three intervals.
		AdvertInterval: 5 * time.Second,
	}
	parallel := append(ownerLeadsLane(usual).halves(), otherLeadsLane(usual), lifetimeFenceLane(usual))
	alone := resourceLane(usual)
	all := newResults(append(slices.Clone(parallel), alone)...)
	// These faults saturate the machine, so they run before any parallel test starts.
	t.Run(alone.name, func(t *testing.T) { alone.run(t, all) })
	// The other lanes mostly wait, and each has its own cluster.
	t.Parallel()
	var wg sync.WaitGroup
	for _, l := range parallel {
		// With t.Parallel, each lane would have to wait for a free slot.
		wg.Go(func() { t.Run(l.name, func(t *testing.T) { l.run(t, all) }) })
	}
	wg.Wait()
	t.Log("\n" + all.markdown())
	if late := all.medianExcess(); late > outageBound {
		t.Errorf("the median outage exceeded its design limit by %v, want at most %v", late, outageBound)
	}
}

// ownerLeadsLane returns the lane in which the owner is the Raft leader. It gets half of the runs
// of each fault, and otherLeadsLane gets the rest.
func ownerLeadsLane(opt lab.ClusterOptions) lane {
	l := lane{name: "owner_leads", opt: opt}
	for _, f := range lab.FaultTable() {
		if f.Target == lab.TargetOwner && f.Layer != lab.LoadLayer && !strings.HasPrefix(f.Name, "starve-") {
			l.add(f, (*runs+1)/2, true)
		}
	}
	return l
}

// halves splits the lane in two, so that it finishes sooner.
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

func otherLeadsLane(opt lab.ClusterOptions) lane {
	l := lane{name: "another_leads", opt: opt}
	for _, f := range ownerLeadsLane(opt).faults {
		l.add(f.Fault, *runs/2, false)
	}
	for _, f := range lab.FaultTable() {
		if f.Target == lab.TargetLeader {
			l.add(f, *runs, false)
		}
	}
	return l
}

// lifetimeFenceLane returns the lane for `fence: lifetime`. It omits the freeze, which can cause
// two owners as docs/safety.md explains.
func lifetimeFenceLane(opt lab.ClusterOptions) lane {
	opt.Fence = "lifetime"
	opt.Lease = 3 * time.Second
	l := lane{name: "lifetime", opt: opt}
	for _, name := range []string{"kill", "cut", "stop", "move"} {
		f, _ := lab.FaultByName(name)
		f.Description = "fence: lifetime; " + f.Description
		l.add(f, *runs, true)
		hold := 2 * opt.Lease
		if f.Effect == lab.Handover { // a handover does not wait for the lease
			hold = time.Second
		}
		l.faults[len(l.faults)-1].Fault = f.WithDuration(hold)
	}
	return l
}

// resourceLane returns the lane whose faults deprive the nodes of CPU time, disk or memory.
func resourceLane(opt lab.ClusterOptions) lane {
	opt.Disks = true
	opt.MemoryCgroups = true
	l := lane{name: "resources", opt: opt}
	for _, f := range append(lab.LoadFaults(), lab.ResourceFaults()...) {
		l.add(f, *runs, f.Target != lab.TargetLeader)
		last := &l.faults[len(l.faults)-1]
		last.alternate = f.Target == lab.TargetOwner
		if f.Effect == lab.NoOutage { // the absence of an outage means little after a short fault
			last.Fault = f.WithDuration(2 * time.Second)
		}
	}
	return l
}

func (l *lane) add(f lab.Fault, times int, leads bool) {
	f = f.WithDuration(faultLeases * cmp.Or(l.opt.Lease, lab.DefaultLease))
	if !f.FixedDuration {
		f.During = awaitSameVerdict
	}
	l.faults = append(l.faults, laneFault{Fault: f, times: times, leads: leads})
}

// run injects the lane's faults. It stops after a fault that leaves the cluster unhealthy, because
// later results would be meaningless.
func (l lane) run(t *testing.T, all *results) {
	c := l.cluster(t)
	for n, ok := 0, true; ok && n < *runs; n++ {
		t.Run(fmt.Sprintf("round_%d", n+1), func(t *testing.T) { ok = l.round(t, c, n, all) })
	}
	v := must.Get(c.Judge(0, lab.Now()))(t)
	if v.TwoOwners != 0 || v.KeepalivedActive {
		t.Errorf("over all faults, the VIP had two owners for %v (at %v) and keepalived was active: %t, want 0s and false",
			v.TwoOwners, v.Overlaps, v.KeepalivedActive)
	}
	for _, n := range c.Nodes {
		checkNoPanic(t, n.Process())
	}
}

// round injects each fault that has more than n runs, and reports whether the cluster recovered
// from all of them.
func (l lane) round(t *testing.T, c *lab.Cluster, n int, all *results) (ok bool) {
	for _, f := range l.faults {
		if n >= f.times {
			continue
		}
		ok = true
		t.Run(f.Name, func(t *testing.T) {
			if err := c.CheckSupported(f.Fault); err != nil {
				t.Skip(err)
			}
			ok = false
			must.Do(t, c.ArrangeOwner(t.Context(), f.leads != (f.alternate && n%2 == 1)))
			row, err := testFault(t, c, f.Fault)
			if err == nil {
				all.add(row)
				ok = true
			}
		})
		if !ok {
			return false
		}
	}
	return true
}

// cluster starts the lane's cluster, without disks or memory cgroups if the machine lacks them.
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

// results collects the results of all lanes, by fault.
type results struct {
	mu    sync.Mutex
	order []string
	rows  map[string][]lab.FaultResult
}

// newResults returns empty results that list the lanes' faults in order.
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

// medianExcess returns the median amount by which the outages exceeded their limits. It ignores
// faults without a limit.
func (r *results) medianExcess() time.Duration {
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

// markdown returns a table with one row per fault. A row mentions two owners, or a takeover by the
// external keepalived, only if that happened.
func (r *results) markdown() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var b strings.Builder
	b.WriteString("| fault | outage, median | longest | bound | owner changed |\n|---|---|---|---|---|\n")
	for _, fault := range r.order {
		rows := r.rows[fault]
		if len(rows) == 0 {
			fmt.Fprintf(&b, "| %s | not run | | | |\n", fault)
			continue
		}
		b.WriteString(summaryRow(fault, rows) + "\n")
	}
	return b.String()
}

func summaryRow(fault string, rows []lab.FaultResult) string {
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
	ok := lab.FaultResult{
		MaxOutage: 400 * time.Millisecond,
		Verdict:   lab.Verdict{Outage: 10 * time.Millisecond, Owners: []string{"n1", "n2"}},
	}
	bad := ok
	bad.Verdict.TwoOwners = 7 * time.Millisecond
	bad.Verdict.KeepalivedActive = true
	for _, tt := range []struct {
		rows []lab.FaultResult
		want string
	}{
		{[]lab.FaultResult{ok, ok}, "| kill -9 | 10 ms | 10 ms | 400 ms | 2 of 2 |"},
		{
			[]lab.FaultResult{ok, bad},
			"| kill -9: **two owners for 7 ms**: **keepalived left Backup** | 10 ms | 10 ms | 400 ms | 2 of 2 |",
		},
	} {
		if got := summaryRow("kill -9", tt.rows); got != tt.want {
			t.Errorf("summaryRow() = %q, want %q", got, tt.want)
		}
	}
}

// outageBound is how far the median outage may exceed its design limit. It is generous, because the
// speed of a failover depends on the machine. tests/sim checks the exact limits.
const outageBound = 5 * time.Second

// testFault runs a fault once and checks what the observers saw. It returns an error if the run did
// not complete, for example because the cluster did not recover.
func testFault(t *testing.T, c *lab.Cluster, f lab.Fault) (lab.FaultResult, error) {
	t.Helper()
	stopWatching := watchStatus(t, c)
	row, err := c.RunFault(t.Context(), f)
	v := row.Verdict
	checkNoFalseOK(t, c, stopWatching(), v.From, v.To)
	t.Logf("%s at %s, leader %s: outage %v, IPv6 %v, client %v; two owners %v; owners %v; longest probe gap %v",
		row.Fault, row.Node, row.Leader, v.Outage, v.Outage6, v.ClientOutage, v.TwoOwners, v.Owners, v.ProbeGap)
	if err != nil {
		t.Error(err)
	}
	if v.TwoOwners != 0 {
		t.Errorf("during the fault %q, the VIP had two owners for %v (at %v), want never",
			row.Fault, v.TwoOwners, v.Overlaps)
	}
	if v.KeepalivedActive {
		t.Errorf("during the fault %q, the external keepalived became active, want it to stay in the Backup state",
			row.Fault)
	}
	return row, err
}
