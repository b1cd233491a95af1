package lab

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// fine is how often a probe asks that measures planned moves.
const fine = time.Millisecond

// hiccup is how long a busy machine may stand still without failing a test. What is to be quicker
// is measured in virtual time (tests/sim), and by make demo; here it is seen that nothing waits for
// something that does not come.
const hiccup = 5 * time.Second

// held waits until the node asked says that a group is owned and open on another.
func held(t *testing.T, asked *Node, group string, by *Node, limit time.Duration) StatusVIP {
	t.Helper()
	var v StatusVIP
	until(t, fmt.Sprintf("%s is held by %s, as %s sees it", group, by.Name, asked.Name), limit, func() bool {
		s, err := asked.APIStatus(t.Context())
		v, _ = s.groupByName(group)
		return err == nil && v.Owner == by.Name && (v.Open || v.State == "active")
	})
	return v
}

// secondProbe asks for another address than the cluster's probes do. Nobody may ever
// have seen two owners of it.
func secondProbe(t *testing.T, c *Cluster, addr netip.Addr, period time.Duration) *Probe {
	t.Helper()
	p := need(c.Probes4[0].host.StartProbe(addr, period, 1))(t)
	t.Cleanup(func() {
		if spans := Overlaps([]Trace{p.Trace()}); len(spans) > 0 || p.Err() != nil {
			t.Errorf("%v: two owners at %v; the probe: %v", addr, spans, p.Err())
		}
	})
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
	c := formedCluster(t, ClusterOptions{
		ExtraGroupKeys: "checks: [service]\n",
		Checks: fmt.Sprintf("checks:\n  service:\n    command: [/bin/sh, -c, 'test ! -e %s/$QUORATE_NODE']\n"+
			"    interval: 200ms\n    timeout: 2s\n    rise: 2\n    fall: 2\n", dir),
	})
	probe := secondProbe(t, c, VIP4.Addr(), fine)
	for range 3 {
		healthy(t, c)
		owner := ownerOf(t, c)
		from := Now()
		mark := filepath.Join(dir, owner.Name)
		must(t, os.WriteFile(mark, nil, 0o600))
		until(t, Group+" leaves "+owner.Name, 10*time.Second, func() bool {
			got := Owners(probe.TraceBetween(from, Now()).Replies, from, Now())
			return len(got) >= 2
		})
		pause(300 * time.Millisecond)
		v := need(c.Judge(from, Now()))(t)
		outage := Outage(probe.TraceBetween(from, Now()).Replies, from, Now()).Length()
		t.Logf("check failed on %s: answered by %v; outage %v, as the client saw it %v",
			owner.Name, v.Owners, outage, v.ClientOutage)
		if bound := Handover.MaxOutage(0) + hiccup; outage > bound {
			t.Errorf("a move by a check took %v without an answer, want at most %v", outage, bound)
		}
		other := c.OtherNode(owner)
		until(t, "explain on another node names the check", eventually.Slack, func() bool {
			_, out := call(t, other.Host, other.binary, "explain", Group, "--socket", other.Socket)
			return strings.Contains(strings.Join(strings.Fields(out), " "), "check service:")
		})
		until(t, "the events name the check", eventually.Slack, func() bool {
			return strings.Contains(command(t, c, other, "events"), "check-failed: check service")
		})
		must(t, os.Remove(mark))
	}

	// When it fails everywhere, the group stays where it is.
	owner := ownerOf(t, c)
	from := Now()
	for _, n := range c.Nodes {
		must(t, os.WriteFile(filepath.Join(dir, n.Name), nil, 0o600))
	}
	pause(2 * time.Second)
	v := need(c.Judge(from, Now()))(t)
	t.Logf("the checks fail everywhere: before on %s, answered by %v, outage %v", owner.Name, v.Owners, v.Outage)
	if len(v.Owners) > 2 { // who is the first to fail may lose it to one that does not fail yet
		retry("the checks fail everywhere, and the group is passed round: %v", v.Owners)
	}
}

// command calls a command of the node's own command line.
func command(t *testing.T, c *Cluster, n *Node, args ...string) string {
	t.Helper()
	var out []byte
	must(t, c.Lab.retryTransient(t.Context(), func() (err error) {
		out, err = runCLI(t.Context(), c.opt.Binary, append(args, "--socket", n.Socket)...)
		return err
	}))
	return string(out)
}

// TestPlacementReplace replaces a dead node with a new one as docs/nodes.md describes, once
// with the same name and once with a different name.
func TestPlacementReplace(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := formedCluster(t, ClusterOptions{ProbeInterval: slowProbes})
	owner := ownerOf(t, c)
	seen := func(n *Node, voting bool) {
		until(t, fmt.Sprintf("%s votes: %v", n.Name, voting), time.Minute, func() bool {
			s, err := owner.APIStatus(t.Context())
			return err == nil && votes(s, n.Name) == voting
		})
	}
	dead := c.OtherNode(owner)
	from := Now()
	must(t, dead.proc.Kill())
	must(t, os.RemoveAll(dead.Data))
	rest := c.without(dead)
	seen(dead, false)
	command(t, c, owner, "remove", dead.Name)

	must(t, os.Mkdir(dead.Data, 0o700))
	must(t, dead.Start())
	seen(dead, true)
	healthy(t, c)

	must(t, dead.proc.Kill())
	seen(dead, false)
	command(t, c, owner, "remove", dead.Name)
	fresh := addNode(t, c, "n4", 4)
	must(t, fresh.Start())
	seen(fresh, true)
	rest.Nodes = append(rest.Nodes, fresh)
	must(t, rest.WaitHealthy(t.Context(), eventually.Slack))
	v := need(c.Judge(from, Now()))(t)
	if len(v.Owners) != 1 || v.Outage > Handover.MaxOutage(0)+hiccup {
		t.Errorf("answered by %v, longest outage %v; want %s all the time", v.Owners, v.Outage, owner.Name)
	}
	t.Logf("a dead node was replaced twice: longest time without an answer %v, in which the probe itself asked nothing for %v",
		v.Outage, v.ProbeGap)
	c.Nodes = rest.Nodes
	if len(status(t, owner).Members) != 3 {
		t.Errorf("members: %+v, want three", status(t, owner).Members)
	}
}
