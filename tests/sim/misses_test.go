package sim

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// wantHealing records a miss of the first VIP. After healTime, the cluster must keep one leader and one
// holder for restTime. The holder must reach the client if any member does.
func (w *World) wantHealing(format string, args ...any) {
	w.missf(format, args...)
	w.Run(healTime)
	holder := w.Holder(0)
	changes := func() int { return len(w.monitor.outages) + w.monitor.elections }
	before := changes()
	w.Run(restTime)
	reachesClient := func(h *host) bool { return w.reachesRouter(device, ipLayer, h) }
	isAtRest := holder != nil && w.Holder(0) == holder && w.leader() != nil && changes() == before
	if !isAtRest || !reachesClient(holder) && slices.ContainsFunc(w.members(), reachesClient) {
		w.lastingf(format, args...)
	}
}

// wantOutcome requires that the violation and the first miss of a run contain the given texts. An empty
// text means that the run must have none.
func wantOutcome(t *testing.T, c *Chaos, violation, miss string) {
	t.Helper()
	matches := func(got, want string) bool { return strings.Contains(got, want) && (got == "") == (want == "") }
	if got := c.violation(); !matches(got, violation) {
		t.Errorf("violation = %q, want %q", got, violation)
	}
	if got := c.monitor.firstMiss; !matches(got, miss) {
		t.Errorf("first miss = %q, want %q", got, miss)
	}
}

// freezeAllFor causes an outage of which the oracles know no reason, as a defect would.
func (w *World) freezeAllFor(d time.Duration) {
	for _, h := range w.hosts {
		h.freeze()
		w.after(d, h.thaw)
	}
}

// TestLastingOutageIsViolation checks that each judge of availability counts an outage beyond its bound
// as a miss if the outage ends, and as a violation if it lasts.
func TestLastingOutageIsViolation(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const down = "the VIP is down for more than"
	for _, tt := range []struct {
		name, want string
		judge      func(*availabilityOracle)
	}{
		{"settled state", down, func(o *availabilityOracle) { o.judge(faultSet{}) }},
		{"passing state", down, func(o *availabilityOracle) { o.pass(faultSet{}, 10*time.Second) }},
		{"repair", down, (*availabilityOracle).repair},
		{"first VIP", "late", func(o *availabilityOracle) { o.wantHealing("late") }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			run := func(outage time.Duration) *Chaos {
				s := availabilitySetup{topology: dedicatedWitness, lease: time.Second}
				return s.run(t, 1, false, func(o *availabilityOracle) {
					o.freezeAllFor(outage)
					o.run(2 * s.lease)
					tt.judge(o)
				})
			}
			wantOutcome(t, run(healTime/2), "", tt.want)
			wantOutcome(t, run(time.Hour), tt.want, tt.want)
		})
	}
}

// TestLastingServiceOutageIsViolation partitions the network, which the serviceOracle takes for intact.
func TestLastingServiceOutageIsViolation(t *testing.T) {
	t.Parallel()
	run := func(excess time.Duration) *Chaos {
		s := serviceSetup{hosts: numVoters, lease: 3 * time.Second, doc: makeDocument(5*time.Second, 1)}
		s.doc.Groups[0].VRRP = fsm.VRRP{}
		o := newServiceOracle(s, rand.New(rand.NewPCG(1, 1)), 1, false)
		defer o.Close()
		o.judge()
		o.begin("the hosts are cut from each other")
		for i := range numVoters {
			o.blockPair(i, (i+1)%numVoters)
		}
		limit := o.downtimeLimit(o.groups[0])
		o.after(limit+excess, o.healNetwork)
		o.pass(limit + 2*s.lease)
		return &Chaos{World: o.World}
	}
	const want = "no service has worked"
	wantOutcome(t, run(healTime/2), "", want)
	wantOutcome(t, run(time.Hour), want, want)
}

func TestLateSettlingIsMiss(t *testing.T) {
	t.Parallel()
	run := func(outage time.Duration) *Chaos {
		c := &Chaos{World: New(FaultFreeEnv(3), 1), lease: testLease}
		defer c.Close()
		c.Run(3 * time.Second)
		c.freezeAllFor(outage)
		c.awaitSettled()
		return c
	}
	wantOutcome(t, run(settleTimeout/2), "", "")
	wantOutcome(t, run(2*settleTimeout), "", "did not settle")
	wantOutcome(t, run(time.Hour), "did not settle", "did not settle")
}

// TestEndlessMovesAreViolation checks that a needless move is a miss only if the group then comes to rest.
func TestEndlessMovesAreViolation(t *testing.T) {
	t.Parallel()
	run := func(moves int) *Chaos {
		s := availabilitySetup{topology: dedicatedWitness, lease: time.Second}
		return s.run(t, 1, false, func(o *availabilityOracle) {
			for i := range moves {
				o.after(time.Duration(7+20*i)*time.Second, func() { o.move("web", o.hosts[(i+1)%2]) })
			}
			o.judge(faultSet{})
		})
	}
	const want = "after the cluster had settled"
	wantOutcome(t, run(2), "", want)
	wantOutcome(t, run(10), want, want)
}

// TestOtherSuccessorIsMiss complements TestForecastOracleRejectsPlacementAlone, which has the violations.
func TestOtherSuccessorIsMiss(t *testing.T) {
	t.Parallel()
	s := availabilitySetup{topology: dedicatedWitness, lease: time.Second}
	c := s.run(t, 1, false, func(o *availabilityOracle) {
		oracle := o.forecastOracle()
		oracle.predict = func(o *forecastOracle, h *host) nodestatus.Status {
			status := daemonStatus(o, h)
			for _, v := range status.VIPs {
				v.Forecast.IfFails = nodestatus.Outcome{Result: nodestatus.ResultHealthy, Successors: []string{"n3"}}
			}
			return status
		}
		oracle.check(availabilityGroups[0], false)
	})
	wantOutcome(t, c, "", "n2 took over")
}

// A reportRecorder is a test that only counts its errors and attributes.
type reportRecorder struct {
	testing.TB
	errors, attrs int
}

func (r *reportRecorder) Error(...any)        { r.errors++ }
func (r *reportRecorder) Attr(string, string) { r.attrs++ }

func TestReportRuns(t *testing.T) {
	miss := runResult{miss: "late"}
	for _, tt := range []struct {
		name                  string
		failed                []runResult // among 200 runs
		allow                 bool
		wantErrors, wantAttrs int
	}{
		{name: "no failure"},
		{name: "a miss with fixed seeds", failed: []runResult{miss}, wantErrors: 1},
		{name: "rare misses", failed: []runResult{miss, miss}, allow: true, wantAttrs: 2},
		{name: "frequent misses", failed: []runResult{miss, miss, miss}, allow: true, wantErrors: 1, wantAttrs: 3},
		{name: "a violation after a miss", failed: []runResult{{miss: "late", violation: "split brain"}}, allow: true, wantErrors: 1},
	} {
		results := make([]runResult, 200)
		copy(results, tt.failed)
		r := &reportRecorder{TB: t}
		reportRuns(r, results, tt.allow)
		if r.errors != tt.wantErrors || r.attrs != tt.wantAttrs {
			t.Errorf("%s: %d errors and %d recorded misses, want %d and %d", tt.name, r.errors, r.attrs, tt.wantErrors, tt.wantAttrs)
		}
	}
}
