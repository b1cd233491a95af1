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
		ExtraGroups: fmt.Sprintf(`%s:
  addresses: [2001:db8::201/64]
  interface: eth0
  vmac: true
  vrrp: {id: 53, interval: 3s}
%s:
  addresses: [%s/24]
  interface: eth0
`, six, sideGroup, sideVIP),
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
			t.Errorf("the owner changed from %s to %s and the drill reports %+v, want a move to Next with the reason move",
				owner.Name, now.Name, r)
		}
	})
	step("kill", func(t *testing.T) { runKillDrill(t, c) })
	step("by IPv6, with a virtual MAC", func(t *testing.T) {
		observer := c.Nodes[0]
		r := runDrill(t, observer, 0, "--move", six)
		if v, _ := status(t, observer).GroupByName(six); v.Owner != r.NewOwner || r.NewOwner == r.Owner ||
			len(r.Notes) != 1 || r.Answered == 0 {
			t.Errorf("the owner is %s and the drill reports %+v, want a move to that owner, one note and some replies",
				v.Owner, r)
		}
	})
	step("with a duplicate address", func(t *testing.T) {
		runIP(t, c.Client.Host(), "addr", "add", sideVIP.String()+"/32", "dev", "eth0")
		defer runIP(t, c.Client.Host(), "addr", "del", sideVIP.String()+"/32", "dev", "eth0")
		r := runDrill(t, c.Nodes[0], 1, "--move", sideGroup, "--for", "9s")
		if r.TwoOwnersMS == 0 || len(r.Failures) == 0 ||
			!containsAll(r.Failures[0], "two hosts answered", sideVIP.String()) {
			t.Errorf("the drill reports %+v, want a failure that names two owners of %s", r, sideVIP)
		}
	})
	t.Run("on the owner itself", func(t *testing.T) {
		owner := ownerOf(t, c)
		code, out := runOn(t, owner.Host, owner.Binary, "try", "--kill", lab.Group, "--yes", "--socket", owner.Socket)
		if code != 1 || !containsAll(out, "run the drill on another node") || !owner.Process().Running() {
			t.Errorf("try --kill on the owner exited with %d, want 1 and a refusal:\n%s", code, out)
		}
	})
	waitOnlyOwnerHasVIPs(t, c)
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
	observer := c.OtherNode(owner)
	r := runObservedDrill(t, c, observer, "--kill", lab.Group)
	g := groupOf(t, observer)
	if r.Owner != owner.Name || g.Owner == owner.Name || r.NewOwner != g.Owner || r.Event == nil ||
		r.Event.Phases == nil || r.Event.Phases.AnnouncedMS == nil {
		t.Fatalf("the owner changed from %s to %s and the drill reports %+v, want that failover with its phases",
			owner.Name, g.Owner, r)
	}
	waitUntil(t, "the drill has killed the owner's daemon", eventually.Slack, func() bool {
		return !owner.Process().Running()
	})
	if !containsAll(readLog(t, owner.Process()), "killing this daemon", "by=root@"+observer.Name) {
		t.Errorf("the log of %s does not name root@%s as the requester of the kill:\n%s",
			owner.Name, observer.Name, readLog(t, owner.Process()))
	}

	// With two of three nodes left, another fault would cause an outage.
	rest := c.Without(owner)
	waitHealthy(t, rest)
	next := ownerOf(t, rest)
	observer = rest.OtherNode(next)
	before := groupOf(t, observer)
	for _, fault := range []string{"--kill", "--move"} {
		code, out := runOn(t, observer.Host,
			observer.Binary, "try", fault, lab.Group, "--yes", "--socket", observer.Socket)
		if code != 1 || !containsAll(out, "nothing was done") {
			t.Errorf("quorate try %s with one of three nodes down exited with %d, want 1 and a refusal:\n%s",
				fault, code, out)
		}
	}
	if !next.Process().Running() || !observer.Process().Running() {
		t.Error("a daemon exited during a refused drill, want both to keep running")
	}
	if now := groupOf(t, observer); now.Owner != before.Owner || now.Epoch != before.Epoch {
		t.Fatalf("after a refused drill, the owner is %s in epoch %d, want %s in epoch %d as before",
			now.Owner, now.Epoch, before.Owner, before.Epoch)
	}
}

// runDrill runs `quorate try` on a node, and fails the test unless it exits with the wanted code.
func runDrill(t *testing.T, from *lab.Node, want int, args ...string) (r api.TryReport) {
	t.Helper()
	begun := lab.Now()
	argv := []string{from.Binary, "try", "--yes", "--json", "--socket", from.Socket}
	code, out := runOn(t, from.Host, append(argv, args...)...)
	i := strings.IndexByte(out, '{') // the plan comes first, on stderr
	if i < 0 || json.Unmarshal([]byte(out[i:]), &r) != nil {
		t.Fatalf("quorate try %q exited with %d and printed no valid JSON report:\n%s", args, code, out)
	}
	t.Logf("%v: %s saw %g ms (at least %g, to within %g): %+v",
		lab.Now().Sub(begun).Round(time.Millisecond), r.Probe, r.OutageMS, r.MinOutageMS, r.ResolutionMS, r)
	if want == 0 && r.TwoOwnersMS != 0 {
		t.Errorf("the drill reports two owners for %g ms, want 0", r.TwoOwnersMS)
	}
	if code != want || r.Passed != (want == 0) {
		t.Fatalf("quorate try %q exited with %d and Passed = %t, want %d and %t:\n%s",
			args, code, r.Passed, want, want == 0, out)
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
		t.Errorf("during the drill, the VIP had two owners for %v, want never", v.TwoOwners)
	}
	const slack = 50 * time.Millisecond
	seen := time.Duration(r.OutageMS * float64(time.Millisecond))
	paused := time.Duration(r.ResolutionMS * float64(time.Millisecond))
	if tolerance := slack + paused + v.ProbeGap; (seen - v.Outage).Abs() > tolerance {
		t.Fatalf("the drill reports an outage of %v, want within %v of the %v that the probe saw",
			seen, tolerance, v.Outage)
	}
	var nodes []string
	for _, h := range r.Hosts {
		nodes = append(nodes, h.Node)
	}
	if !slices.Equal(nodes, v.Owners) {
		t.Fatalf("the drill reports replies from %q, want %q as the probe saw", nodes, v.Owners)
	}
	return r
}
