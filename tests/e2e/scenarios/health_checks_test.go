package scenarios

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// fastProbes is the interval of a probe that measures planned moves.
const fastProbes = time.Millisecond

// startSecondProbe starts an additional probe for addr. The test fails if that probe ever sees two
// owners.
func startSecondProbe(t *testing.T, c *lab.Cluster, addr netip.Addr, period time.Duration) *lab.Probe {
	t.Helper()
	p := must.Get(c.Probes4[0].Host().StartProbe(addr, period, 1))(t)
	lab.ForbidTwoOwners(t, p)
	return p
}

// TestPlacementHealth fails a health check on the owner. The group moves while the old owner is
// still serving, so the outage must be no longer than for a planned move.
func TestPlacementHealth(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	eventually.Passes(t, testPlacementHealth)
}

func testPlacementHealth(t *testing.T, retry eventually.RetryFunc) {
	dir := t.TempDir()
	c := formedCluster(t, lab.ClusterOptions{
		ExtraGroupKeys: "checks: [service]\n",
		Checks: fmt.Sprintf("checks:\n  service:\n    command: [/bin/sh, -c, 'test ! -e %s/$QUORATE_NODE']\n"+
			"    interval: 200ms\n    timeout: 2s\n    rise: 2\n    fall: 2\n", dir),
	})
	probe := startSecondProbe(t, c, lab.VIP4.Addr(), fastProbes)
	for range 3 {
		waitHealthy(t, c)
		owner := ownerOf(t, c)
		from := lab.Now()
		mark := filepath.Join(dir, owner.Name)
		must.Do(t, os.WriteFile(mark, nil, 0o600))
		waitUntil(t, lab.Group+" moves away from "+owner.Name+", whose health check fails", 10*time.Second, func() bool {
			got := lab.Owners(probe.TraceBetween(from, lab.Now()).Replies, from, lab.Now())
			return len(got) >= 2
		})
		time.Sleep(300 * time.Millisecond)
		v := must.Get(c.Judge(from, lab.Now()))(t)
		outage := lab.Outage(probe.TraceBetween(from, lab.Now()).Replies, from, lab.Now()).Length()
		t.Logf("health check failed on %s: owners %v, outage %v, client outage %v",
			owner.Name, v.Owners, outage, v.ClientOutage)
		if bound := lab.Handover.MaxOutage(0) + maxStall; outage > bound {
			t.Errorf("the move after a failed health check caused an outage of %v, want at most %v", outage, bound)
		}
		other := c.OtherNode(owner)
		waitUntil(t, "quorate explain on another node names the failed health check", eventually.Slack, func() bool {
			_, out := runOn(t, other.Host, other.Binary, "explain", lab.Group, "--socket", other.Socket)
			return strings.Contains(strings.Join(strings.Fields(out), " "), "check service:")
		})
		waitUntil(t, "quorate events names the failed health check", eventually.Slack, func() bool {
			return strings.Contains(mustCLI(t, c, other, "events"), "check-failed: check service")
		})
		must.Do(t, os.Remove(mark))
	}

	// If the check fails on every node, the group stays where it is.
	owner := ownerOf(t, c)
	from := lab.Now()
	for _, n := range c.Nodes {
		must.Do(t, os.WriteFile(filepath.Join(dir, n.Name), nil, 0o600))
	}
	time.Sleep(2 * time.Second)
	v := must.Get(c.Judge(from, lab.Now()))(t)
	t.Logf("health check failed on every node: previous owner %s, owners %v, outage %v", owner.Name, v.Owners, v.Outage)
	// The first node to fail may lose the group to one whose check has not failed yet.
	if len(v.Owners) > 2 {
		retry("while the health check fails on every node, the owners were %v, want at most one move", v.Owners)
	}
}

// TestOwnerOnlyCheck runs a service that real hooks start and stop. The service is a file that the
// active hook creates after a delay, unless the service is broken.
func TestOwnerOnlyCheck(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	dir := t.TempDir()
	stop := fmt.Sprintf(`[/bin/sh, -c, 'rm -f %s/$QUORATE_NODE']`, dir)
	c := formedCluster(t, lab.ClusterOptions{
		ProbeInterval: slowProbes,
		Lease:         time.Second,
		ExtraGroups: fmt.Sprintf(`app:
  addresses: [10.0.0.210/24]
  checks: [app]
  hooks:
    active: [/bin/sh, -c, 'cd %s; sleep 0.5; test -e broken || touch $QUORATE_NODE']
    backup: %s
    fault: %[2]s
`, dir, stop),
		Checks: fmt.Sprintf(`checks:
  app: {command: [/bin/sh, -c, 'test -e %s/$QUORATE_NODE'], interval: 200ms, timeout: 5s, fall: 1, owner_only: true, start_period: 3s}
`, dir),
	})
	group := func(n *lab.Node) lab.StatusVIP {
		v, _ := status(t, n).GroupByName("app")
		return v
	}
	// count returns how many nodes report a problem that contains text.
	count := func(text string) (n int) {
		for _, node := range c.Nodes {
			if strings.Contains(group(node).Problem, text) {
				n++
			}
		}
		return n
	}
	// crash stops the service on the given nodes. The test repeats it while it waits, because on a
	// busy machine a lease can expire, and the active hook then starts the service again.
	crash := func(nodes ...*lab.Node) {
		for _, n := range nodes {
			must.Do(t, os.RemoveAll(filepath.Join(dir, n.Name)))
		}
	}
	// waitForService waits until the service runs on the owner. If except is not nil, it crashes
	// the service on that node and waits for another owner.
	waitForService := func(what string, except *lab.Node) (owner *lab.Node) {
		waitUntil(t, what, eventually.Slack, func() bool {
			if except != nil {
				crash(except)
			}
			if owner = c.Node(group(c.Nodes[0]).Owner); owner == nil || owner == except {
				return false
			}
			_, err := os.Stat(filepath.Join(dir, owner.Name))
			v := group(owner)
			return err == nil && v.State == "active" && v.Problem == ""
		})
		return owner
	}

	first := waitForService("the service runs on the first owner", nil)
	waitForService("the service runs on another node", first)

	must.Do(t, os.WriteFile(filepath.Join(dir, "broken"), nil, 0o600))
	waitUntil(t, "two nodes back off, and the third keeps the group", eventually.Slack, func() bool {
		crash(c.Nodes...)
		return count("check app: ") == 3 && count("backing off") == 2
	})

	must.Do(t, os.Remove(filepath.Join(dir, "broken")))
	last := c.Node(group(first).Owner)
	target := c.OtherNode(last)
	waitUntil(t, "the group is moved to a node that is backing off", eventually.Slack, func() bool {
		runOn(t, target.Host, target.Binary, "move", "app", target.Name, "--socket", target.Socket)
		return group(target).Owner == target.Name
	})
	owner := waitForService("the repaired service runs", nil)

	for _, n := range c.Nodes {
		if n != owner {
			runOn(t, n.Host, n.Binary, "drain", "--socket", n.Socket)
		}
	}
	waitUntil(t, "the last node notices the crash", eventually.Slack, func() bool {
		crash(owner)
		return strings.Contains(group(owner).Problem, "check app: ")
	})
	waitForService("the service is restarted in place", nil)
	waitUntil(t, "the history shows the restart", eventually.Slack, func() bool {
		_, out := runOn(t, owner.Host, owner.Binary, "events", "--socket", owner.Socket)
		return strings.Contains(out, "service-restarted")
	})
}
