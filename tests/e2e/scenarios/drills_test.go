package scenarios

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestTry runs fault drills through the CLI, and compares their reports with what the lab's
// observers recorded.
func TestTry(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const six = "six"
	// A drill fails if the outage exceeds the worst case for the lease. TestDrill in
	// tests/sim/bubble checks that at the default lease, in virtual time.
	c := formedCluster(t, lab.ClusterOptions{
		ExtraGroups: fmt.Sprintf("%s:\n  addresses: [2001:db8::201/64]\n  interface: eth0\n  vmac: true\n  vrrp: {id: 53, interval: 3s}\n%s:\n  addresses: [%s/24]\n  interface: eth0\n",
			six, sideGroup, sideVIP),
	})
	step := func(name string, run func(t *testing.T)) {
		waitUntilFaultTolerant(t, c)
		t.Run(name, run)
	}
	step("move", func(t *testing.T) {
		owner := ownerOf(t, c)
		r := runObservedDrill(t, c, c.OtherNode(owner), "--move", lab.Group)
		if now := ownerOf(t, c); now == owner || r.Owner != owner.Name || r.NewOwner != now.Name ||
			r.NewOwner != r.Next || r.Event == nil || r.Event.Reason != "move" {
			t.Errorf("%s owns the group, and the report says %+v", now.Name, r)
		}
	})
	step("kill", func(t *testing.T) { runKillDrill(t, c) })
	step("by IPv6, with a virtual MAC", func(t *testing.T) {
		asker := c.Nodes[0]
		r := runDrill(t, asker, 0, "--move", six)
		if v, _ := status(t, asker).GroupByName(six); v.Owner != r.NewOwner || r.NewOwner == r.Owner ||
			len(r.Notes) != 1 || r.Answered == 0 {
			t.Errorf("%s owns the group, and the report says %+v", v.Owner, r)
		}
	})
	step("with a second host that answers", func(t *testing.T) {
		ip(t, c.Client.Host(), "addr", "add", sideVIP.String()+"/32", "dev", "eth0")
		defer ip(t, c.Client.Host(), "addr", "del", sideVIP.String()+"/32", "dev", "eth0")
		r := runDrill(t, c.Nodes[0], 1, "--move", sideGroup, "--for", "7s")
		if r.TwoOwnersMS == 0 || len(r.Failures) == 0 ||
			!hasAll(r.Failures[0], "two hosts answered", sideVIP.String()) {
			t.Errorf("the report says %+v, want a failure that names two owners of %s", r, sideVIP)
		}
	})
	t.Run("on the owner itself", func(t *testing.T) {
		owner := ownerOf(t, c)
		code, out := call(t, owner.Host, owner.Binary, "try", "--kill", lab.Group, "--yes", "--socket", owner.Socket)
		if code != 1 || !hasAll(out, "run the drill on another node") || !owner.Process().Running() {
			t.Errorf("try --kill on the owner exited with %d, want 1 and a refusal:\n%s", code, out)
		}
	})
	onlyOwnerHolds(t, c)
}

// startStopped starts the daemons that are not running.
func startStopped(t *testing.T, c *lab.Cluster) {
	t.Helper()
	for _, n := range c.Nodes {
		if !n.Process().Running() {
			must.Do(t, n.Start())
		}
	}
}

// runKillDrill runs a drill that kills the owner. Further drills must be refused while it is down.
func runKillDrill(t *testing.T, c *lab.Cluster) {
	defer startStopped(t, c)
	owner := ownerOf(t, c)
	asker := c.OtherNode(owner)
	r := runObservedDrill(t, c, asker, "--kill", lab.Group)
	g := groupOf(t, asker)
	if r.Owner != owner.Name || g.Owner == owner.Name || r.NewOwner != g.Owner || r.Event == nil ||
		r.Event.Phases == nil || r.Event.Phases.AnnouncedMS == nil {
		t.Fatalf("%s owns the group, and the report says %+v", g.Owner, r)
	}
	until(t, "the daemon is gone", eventually.Slack, func() bool { return !owner.Process().Running() })
	if !hasAll(output(t, owner.Process()), "killing this daemon", "by=root@"+asker.Name) {
		t.Errorf("%s does not log who requested the drill:\n%s", owner.Name, output(t, owner.Process()))
	}

	// With two of three nodes left, another fault would cause an outage.
	rest := c.Without(owner)
	healthy(t, rest)
	next := ownerOf(t, rest)
	asker = rest.OtherNode(next)
	before := groupOf(t, asker)
	for _, fault := range []string{"--kill", "--move"} {
		code, out := call(t, asker.Host, asker.Binary, "try", fault, lab.Group, "--yes", "--socket", asker.Socket)
		if code != 1 || !hasAll(out, "nothing was done") {
			t.Errorf("%s with two of three: exit %d\n%s", fault, code, out)
		}
	}
	if !next.Process().Running() || !asker.Process().Running() {
		t.Error("a refused drill killed a daemon")
	}
	if now := groupOf(t, asker); now.Owner != before.Owner || now.Epoch != before.Epoch {
		t.Fatalf("the group moved during a refused drill: %+v, before %+v", now, before)
	}
}

// runDrill runs `quorate try` on a node, and fails the test unless it exits with the wanted code.
func runDrill(t *testing.T, from *lab.Node, want int, args ...string) (r api.TryReport) {
	t.Helper()
	begun := lab.Now()
	code, out := call(t, from.Host,
		append([]string{from.Binary, "try", "--yes", "--json", "--socket", from.Socket}, args...)...)
	i := strings.IndexByte(out, '{') // the plan comes first, on stderr
	if i < 0 || json.Unmarshal([]byte(out[i:]), &r) != nil {
		t.Fatalf("exit %d, no JSON in:\n%s", code, out)
	}
	t.Logf("%v: %s saw %g ms (at least %g, to within %g): %+v",
		lab.Now().Sub(begun).Round(time.Millisecond), r.Probe, r.OutageMS, r.MinOutageMS, r.ResolutionMS, r)
	if want == 0 && r.TwoOwnersMS != 0 {
		t.Errorf("the drill reports two owners for %g ms", r.TwoOwnersMS)
	}
	if code != want || r.Passed != (want == 0) {
		t.Fatalf("exit %d, want %d:\n%s", code, want, out)
	}
	return r
}

// runObservedDrill is like runDrill for the group that the lab's probes observe. The drill must
// pass, and its report must agree with the probes.
func runObservedDrill(t *testing.T, c *lab.Cluster, from *lab.Node, args ...string) api.TryReport {
	t.Helper()
	begun := lab.Now()
	r := runDrill(t, from, 0, args...)
	v := must.Get(c.Judge(begun, lab.Now()))(t)
	t.Logf("the probe saw an outage of %v, and paused for %v",
		v.Outage.Round(time.Millisecond), v.ProbeGap.Round(time.Millisecond))
	if v.TwoOwners != 0 {
		t.Errorf("two owners for %v", v.TwoOwners)
	}
	const slack = 50 * time.Millisecond
	seen := time.Duration(r.OutageMS * float64(time.Millisecond))
	paused := time.Duration(r.ResolutionMS * float64(time.Millisecond))
	if (seen - v.Outage).Abs() > slack+paused+v.ProbeGap {
		t.Fatalf("the drill reports an outage of %v, and the probe saw %v", seen, v.Outage)
	}
	var nodes []string
	for _, h := range r.Hosts {
		nodes = append(nodes, h.Node)
	}
	if !slices.Equal(nodes, v.Owners) {
		t.Fatalf("the drill reports replies from %q, and the probe saw %q", nodes, v.Owners)
	}
	return r
}
