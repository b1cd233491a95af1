package oracle

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/testbin"
	"github.com/quorate/quorate/tests/testutil/tier"
)

var buildDir string

var build = sync.OnceValues(func() (string, error) { return testbin.Build(buildDir) })

func binary(t *testing.T) string { return must.Get(build())(t) }

func TestMain(m *testing.M) {
	if err := lab.RaisePriority(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	// All pairs of a test run at once, because they mostly wait for timers.
	os.Exit(lab.RunTests(m, 16, &buildDir))
}

// requireKeepalived skips the test outside the long tier, or if keepalived is missing.
func requireKeepalived(t *testing.T) {
	tier.Long(t)
	if _, err := exec.LookPath("keepalived"); err != nil {
		t.Skip("keepalived is not installed (apt-get install keepalived)")
	}
}

// forEachPair runs a parallel subtest for each pair.
func forEachPair(t *testing.T, test func(*testing.T, pair)) {
	requireKeepalived(t)
	for _, p := range readPairs(t) {
		t.Run(p.name, func(t *testing.T) {
			t.Parallel()
			test(t, p)
		})
	}
}

// A step is a fault or a repair. master is the server that had the VIP 10.0.0.200 before the incident.
type step struct {
	name string
	do   func(master, backup *server)
}

// incidents lists the faults for every pair. Each incident ends with everything repaired. The service
// fails on one server at a time, because keepalived's scripts would otherwise depend on a race.
var incidents = [][]step{
	{
		{"the service fails on the master", func(m, _ *server) { m.stopService() }},
		{"the service recovers", func(m, _ *server) { m.startService() }},
	},
	{
		{"the service fails on the backup", func(_, b *server) { b.stopService() }},
		{"the service fails on both", func(m, _ *server) { m.stopService() }},
		{"the service recovers on the backup", func(_, b *server) { b.startService() }},
		{"the service recovers on both", func(m, _ *server) { m.startService() }},
	},
	{
		{"eth0 is unplugged", func(m, _ *server) { must.Do(m.t, m.Unplug()) }},
		{"eth0 is plugged in", func(m, _ *server) { must.Do(m.t, m.Replug()) }},
	},
	{
		{"eth1 is unplugged", func(m, _ *server) { must.Do(m.t, m.UnplugSecondNetwork()) }},
		{"eth1 is plugged in", func(m, _ *server) { must.Do(m.t, m.ReplugSecondNetwork()) }},
	},
	{
		{"the master dies", func(m, _ *server) { m.powerOff() }},
		{"the master boots", func(m, _ *server) { m.powerOn() }},
	},
}

// TestFailsOverLikeKeepalived applies the incidents to a keepalived pair and to its import, and compares
// their states after each step.
func TestFailsOverLikeKeepalived(t *testing.T) {
	forEachPair(t, func(t *testing.T, p pair) {
		eventually.Passes(t, func(t *testing.T, retry eventually.RetryFunc) {
			// A stall of the machine can cause an additional failover on either site.
			if step, diff := firstDifference(t, p); diff != "" {
				retry("after %q, the imported pair differs from keepalived (-want +got):\n%s", step, diff)
			}
		})
	})
}

// firstDifference returns the first step after which the states differ, and how. Both are empty if there
// is no such step.
func firstDifference(t *testing.T, p pair) (step, diff string) {
	original, imported := newSite(t, p), newSite(t, p)
	forbidTwoOwners(imported)
	original.startBoth((*server).startKeepalived)
	imported.startImported()
	last, diff := compare(original, imported, onlyLastScript)
	if diff != "" {
		return "both start", diff
	}
	for _, incident := range incidents {
		master := slices.IndexFunc(original.servers[:], func(s *server) bool {
			return slices.Contains(last.Serving[lab.VIP4.Addr().String()], s.Name)
		})
		if master < 0 || len(last.Holding) != len(p.vips()) {
			t.Fatalf("keepalived's state without a fault = %+v, want all VIPs up", last)
		}
		for _, st := range incident {
			for _, s := range []*site{original, imported} {
				s.forgetScripts()
				st.do(s.servers[master], s.servers[1-master])
			}
			if last, diff = compare(original, imported); diff != "" {
				return st.name, diff
			}
		}
	}
	return "", ""
}

// onlyLastScript ignores the states through which the servers pass while both start. They depend on which
// server is faster.
var onlyLastScript = cmp.Transformer("last", func(scripts map[string]scriptRuns) map[string]string {
	last := map[string]string{}
	for script, runs := range scripts {
		last[script] = runs[len(runs)-1]
	}
	return last
})

// compare waits until both sites have settled. It returns keepalived's state, and how quorate's differs.
func compare(original, imported *site, opts ...cmp.Option) (want state, diff string) {
	want = original.settle()
	diff = imported.await(0, func(got state) string { return cmp.Diff(want, got, opts...) })
	for vip, holders := range imported.observe().Holding {
		if diff != "" && len(holders) > 1 { // no retry may cover this
			imported.t.Errorf("%v still hold %s after %v, want at most one node", holders, vip, patience)
		}
	}
	return want, diff
}

// forbidTwoOwners fails the test if both servers ever answer for 10.0.0.200 at once.
func forbidTwoOwners(s *site) {
	judge := must.Get(s.lab.AddHost("judge", 102))(s.t)
	probe := must.Get(judge.StartProbe(lab.VIP4.Addr(), clientPeriod, 0))(s.t)
	lab.ForbidTwoOwners(s.t, probe)
}
