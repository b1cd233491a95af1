package lab

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/tests/testutil/eventually"
)

// TestTry runs fault drills through the CLI, and compares their reports with what the lab's
// observers recorded.
func TestTry(t *testing.T) {
	t.Parallel()
	const six = "six"
	// A drill fails if the outage exceeds the worst case for the lease, which is below a second by
	// default. A stall of the machine can take longer.
	c := formedCluster(t, withLongLease(ClusterOptions{
		ExtraGroups: fmt.Sprintf("%s:\n  addresses: [2001:db8::201/64]\n  interface: eth0\n  vmac: true\n  vrrp: {id: 53, interval: 3s}\n%s:\n  addresses: [%s/24]\n  interface: eth0\n",
			six, sideGroup, sideVIP)}))
	t.Run("move", func(t *testing.T) {
		passesDespiteStalls(t, c, func(t *testing.T, _ *stallWatch) error {
			owner := ownerOf(t, c)
			r, err := c.runObservedDrill(t, c.OtherNode(owner), "--move", Group)
			if err != nil {
				return err
			}
			if now := ownerOf(t, c); now == owner || r.Owner != owner.Name || r.NewOwner != now.Name || r.NewOwner != r.Next || r.Event == nil || r.Event.Reason != "move" {
				return fmt.Errorf("%s owns the group, and the report says %+v", now.Name, r)
			}
			return nil
		})
	})
	t.Run("kill", func(t *testing.T) { passesDespiteStalls(t, c, c.killDrill) })
	t.Run("by IPv6, with a virtual MAC", func(t *testing.T) {
		passesDespiteStalls(t, c, func(t *testing.T, _ *stallWatch) error {
			asker := c.Nodes[0]
			r, err := c.runDrill(t, asker, 0, "--move", six)
			if err != nil {
				return err
			}
			if v, _ := status(t, asker).groupByName(six); v.Owner != r.NewOwner || r.NewOwner == r.Owner || len(r.Notes) != 1 || r.Answered == 0 {
				return fmt.Errorf("%s owns the group, and the report says %+v", v.Owner, r)
			}
			return nil
		})
	})
	t.Run("with a second host that answers", func(t *testing.T) {
		passesDespiteStalls(t, c, func(t *testing.T, _ *stallWatch) error {
			ip(t, c.Client.host, "addr", "add", sideVIP.String()+"/32", "dev", "eth0")
			defer ip(t, c.Client.host, "addr", "del", sideVIP.String()+"/32", "dev", "eth0")
			r, err := c.runDrill(t, c.Nodes[0], 1, "--move", sideGroup, "--for", "7s")
			if err == nil && (r.TwoOwnersMS == 0 || len(r.Failures) == 0 || !hasAll(r.Failures[0], "two hosts answered", sideVIP.String())) {
				err = fmt.Errorf("the report says %+v", r)
			}
			return err
		})
	})
	t.Run("on the owner itself", func(t *testing.T) {
		must(t, repeatOnStall(t, c, func(*stallWatch) error {
			defer startStopped(t, c) // after a failover, the drill kills the new owner
			owner := ownerOf(t, c)
			code, out := call(t, owner.Host, owner.binary, "try", "--kill", Group, "--yes", "--socket", owner.Socket)
			if code != 1 || !hasAll(out, "run the drill on another node") || !owner.proc.Running() {
				return fmt.Errorf("exit %d\n%s", code, out)
			}
			return nil
		}))
	})
	onlyOwnerHolds(t, c)
}

// startStopped starts the daemons that are not running.
func startStopped(t *testing.T, c *Cluster) {
	t.Helper()
	for _, n := range c.Nodes {
		if !n.proc.Running() {
			must(t, n.Start())
		}
	}
}

// killDrill runs a drill that kills the owner. Further drills must be refused while it is down.
func (c *Cluster) killDrill(t *testing.T, w *stallWatch) error {
	defer startStopped(t, c)
	owner := ownerOf(t, c)
	asker := c.OtherNode(owner)
	w.expectLoss(owner)
	r, err := c.runObservedDrill(t, asker, "--kill", Group)
	if err != nil {
		return err
	}
	g := groupOf(t, asker)
	if r.Owner != owner.Name || g.Owner == owner.Name || r.NewOwner != g.Owner || r.Event == nil || r.Event.Phases == nil || r.Event.Phases.AnnouncedMS == nil {
		return fmt.Errorf("%s owns the group, and the report says %+v", g.Owner, r)
	}
	until(t, "the daemon is gone", eventually.Slack, func() bool { return !owner.proc.Running() })
	if !hasAll(output(t, owner.proc), "killing this daemon", "by=root@"+asker.Name) {
		t.Errorf("%s does not log who requested the drill:\n%s", owner.Name, output(t, owner.proc))
	}

	// With two of three nodes left, another fault would cause an outage.
	rest := c.without(owner)
	healthy(t, rest)
	next := ownerOf(t, rest)
	asker = rest.OtherNode(next)
	before := groupOf(t, asker)
	for _, fault := range []string{"--kill", "--move"} {
		code, out := call(t, asker.Host, asker.binary, "try", fault, Group, "--yes", "--socket", asker.Socket)
		if code != 1 || !hasAll(out, "nothing was done") {
			t.Errorf("%s with two of three: exit %d\n%s", fault, code, out)
		}
	}
	if !next.proc.Running() || !asker.proc.Running() {
		t.Error("a refused drill killed a daemon")
	}
	if now := groupOf(t, asker); now.Owner != before.Owner || now.Epoch != before.Epoch {
		return fmt.Errorf("the group moved during a refused drill: %+v, before %+v", now, before)
	}
	return nil
}

// runDrill runs `quorate try` on a node, and returns an error unless it exits with the wanted code.
// A drill refuses to start, or fails, if a node stalls.
func (c *Cluster) runDrill(t *testing.T, from *Node, want int, args ...string) (r api.TryReport, err error) {
	t.Helper()
	begun := Now()
	code, out := call(t, from.Host, append([]string{from.binary, "try", "--yes", "--json", "--socket", from.Socket}, args...)...)
	i := strings.IndexByte(out, '{') // the plan comes first, on stderr
	if i < 0 || json.Unmarshal([]byte(out[i:]), &r) != nil {
		return r, fmt.Errorf("exit %d, no JSON in:\n%s", code, out)
	}
	t.Logf("%v: %s saw %g ms (at least %g, to within %g): %+v", Now().Sub(begun).Round(time.Millisecond), r.Probe, r.OutageMS, r.MinOutageMS, r.ResolutionMS, r)
	if want == 0 && r.TwoOwnersMS != 0 {
		t.Errorf("the drill reports two owners for %g ms", r.TwoOwnersMS)
	}
	if code != want || r.Passed != (want == 0) {
		return r, fmt.Errorf("exit %d, want %d:\n%s", code, want, out)
	}
	return r, nil
}

// runObservedDrill is like runDrill for the group that the lab's probes observe. The drill must
// pass, and its report must agree with the probes.
func (c *Cluster) runObservedDrill(t *testing.T, from *Node, args ...string) (api.TryReport, error) {
	t.Helper()
	begun := Now()
	r, err := c.runDrill(t, from, 0, args...)
	v := need(c.Judge(begun, Now()))(t)
	t.Logf("the probe saw an outage of %v, and paused for %v", v.Outage.Round(time.Millisecond), v.ProbeGap.Round(time.Millisecond))
	if v.TwoOwners != 0 {
		t.Errorf("two owners for %v", v.TwoOwners)
	}
	if err != nil {
		return r, err
	}
	const slack = 50 * time.Millisecond
	seen, paused := time.Duration(r.OutageMS*float64(time.Millisecond)), time.Duration(r.ResolutionMS*float64(time.Millisecond))
	if (seen - v.Outage).Abs() > slack+paused+v.ProbeGap {
		return r, fmt.Errorf("the drill reports an outage of %v, and the probe saw %v", seen, v.Outage)
	}
	var nodes []string
	for _, h := range r.Hosts {
		nodes = append(nodes, h.Node)
	}
	if !slices.Equal(nodes, v.Owners) {
		return r, fmt.Errorf("the drill reports replies from %q, and the probe saw %q", nodes, v.Owners)
	}
	return r, nil
}
