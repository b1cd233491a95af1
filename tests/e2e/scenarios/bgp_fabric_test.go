package scenarios

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestFabric moves a group between hosts that share no LAN, and makes its owners fail in every
// possible way, three of them within one BGP hold time. The routers keep forwarding some clients to
// a lost owner, but two owners must never reply at once.
func TestFabric(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	eventually.Passes(t, failOverOnFabric)
}

// failOverOnFabric is one attempt of TestFabric. A pause of the machine can move the group.
func failOverOnFabric(t *testing.T, retry eventually.RetryFunc) {
	f, _ := newFabric(t, lab.DefaultLease)
	owner := waitForServingNode(t, f, nil)

	t.Log("planned move")
	next := f.Nodes[(slices.Index(f.Nodes, owner)+1)%3]
	must.Do(t, owner.Move(t.Context(), next))
	owner = waitForServingNode(t, f, owner)
	if owner != next {
		retry("after a planned move, %s serves the clients, want %s", owner.Name, next.Name)
	}
	for _, row := range []struct {
		what     string
		do, undo func(*lab.Node) error
	}{
		{"killed", func(n *lab.Node) error { return n.Process().Kill() }, (*lab.Node).Start},
		{"isolated", f.Isolate, f.Reconnect},
		{
			"frozen",
			func(n *lab.Node) error { return n.Process().Freeze() },
			func(n *lab.Node) error { return n.Process().Thaw() },
		},
	} {
		t.Log("the owner is " + row.what)
		lost := owner
		must.Do(t, row.do(lost))
		owner = waitForServingNode(t, f, lost)
		must.Do(t, row.undo(lost))
		waitFabricHealthy(t, f)
	}

	t.Log("a leaf restarts")
	// The restart partitions the node at the other leaf from the majority, so it must not be the
	// owner.
	if owner != f.Nodes[1] {
		must.Do(t, owner.Move(t.Context(), f.Nodes[1]))
	}
	before := waitFabricHealthy(t, f)
	for _, p := range f.Leaves[1].Processes {
		must.Do(t, p.Kill())
	}
	must.Do(t, f.Leaves[1].Start())
	if after := waitFabricHealthy(t, f); before.Owner != f.Nodes[1] || after != before {
		retry("the owner was %s in epoch %d before the leaf restarted and is %s in epoch %d, want n2 in the same epoch",
			before.Owner.Name, before.Epoch, after.Owner.Name, after.Epoch)
	}
}

// newFabric starts a fabric, its nodes and its clients. The lines in bgp are added to the routers'
// configuration. The test fails if two owners ever replied at once.
func newFabric(t *testing.T, lease time.Duration, bgp ...string) (f *lab.Fabric, binary string) {
	t.Helper()
	l := lab.NewForTest(t)
	binary, err := buildQuorate()
	must.Do(t, err)
	f, err = l.NewFabric(binary, bgp...)
	if errors.Is(err, fs.ErrNotExist) {
		t.Skip(err)
	}
	must.Do(t, err)
	for _, n := range f.Nodes {
		editConfig(t, n, "vips:", fmt.Sprintf("lease: %v\nvips:", lease))
		must.Do(t, n.Start())
	}
	must.Do(t, f.StartClients(10*time.Millisecond))
	from := lab.Now()
	t.Cleanup(func() {
		if both := f.Judge(from, lab.Now()).Overlaps; len(both) > 0 {
			t.Errorf("the clients saw two owners at %v, want never", both)
		}
		for _, n := range f.Nodes {
			checkNoPanic(t, n.Process())
		}
	})
	return f, binary
}

// TestFabricLeafRestarts restarts BGP on the owner's leaf for longer than the hold time while the
// leaf keeps forwarding (RFC 4724). The group must not move. The leaf then restarts again without
// forwarding, which looks the same to BGP, and the group must move.
func TestFabricLeafRestarts(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	eventually.Passes(t, restartLeaf)
}

// restartLeaf is one attempt of TestFabricLeafRestarts. On a busy machine, FRR can refuse the first
// session after its restart and then drop the stale route, which rightly moves the group.
func restartLeaf(t *testing.T, retry eventually.RetryFunc) {
	f, _ := newFabric(t, lab.LongLease, "bgp graceful-restart", "bgp graceful-restart preserve-fw-state")
	first := f.Nodes[0] // alone at its leaf
	leaf := f.LeafOf(first)
	// When BGP returns on the leaf, FRR drops all routes for longer than a lease. Static routes
	// keep the nodes connected.
	runIP(t, f.Spine.Host, "route", "add", first.Host.IPv4.String(), "via", "10.91.4.2")
	runIP(t, leaf.Host, "route", "add", "10.91.0.0/16", "via", "10.91.4.1")
	if owner := waitFabricHealthy(t, f).Owner; owner != first {
		must.Do(t, owner.Move(t.Context(), first))
	}
	before := waitFabricHealthy(t, f)
	bgpd := leaf.Processes[slices.IndexFunc(leaf.Processes, func(p *lab.Process) bool {
		return strings.HasSuffix(p.Name, "bgpd")
	})]
	must.Do(t, bgpd.Kill())
	time.Sleep(10 * time.Second) // the hold time is 9 s, and FRR waits for two minutes
	bgpd = must.Get(leaf.StartDaemon("bgpd"))(t)
	if after := waitFabricHealthy(t, f); after != before || before.Owner != first {
		retry("the owner was %s in epoch %d before the graceful restart and is %s in epoch %d, want n1 in the same epoch",
			before.Owner.Name, before.Epoch, after.Owner.Name, after.Epoch)
		return
	}
	must.Do(t, bgpd.Kill())
	for _, vip := range []string{lab.RoutedVIP4.String(), lab.RoutedVIP6.String()} {
		runIP(t, leaf.Host, "route", "add", "blackhole", vip, "metric", "1")
	}
	waitUntil(t, "the group has left the node whose leaf stopped forwarding", eventually.Slack, func() bool {
		s, err := f.Nodes[2].APIStatus(t.Context())
		g, ok := s.Group()
		return err == nil && ok && g.Owner != first.Name
	})
}

// TestFabricDoctor checks that the doctor detects routers that strip the hosts' AS from the path,
// and reports nothing for a fabric that leaves the path unchanged.
func TestFabricDoctor(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	f, binary := newFabric(t, lab.LongLease)
	at := waitFabricHealthy(t, f)
	other := f.Nodes[(slices.Index(f.Nodes, at.Owner)+1)%3]
	<-time.After(2*fsm.StaleRouteTime + time.Second) // until then the path may be short
	found := func() (out []string) {
		_, text := runOn(t, other.Host, binary, "doctor", "--json", "--time", "2s", "--socket", other.Socket)
		var r doctor.Report
		must.Do(t, json.Unmarshal([]byte(text), &r))
		for _, x := range r.Findings {
			if x.Severity > finding.OK && slices.Contains([]finding.ID{"route", "path", "hold-time"}, x.ID) {
				t.Logf("%s: %s", x.Node, x.Message)
				out = append(out, string(x.ID)+" "+x.Node)
			}
		}
		slices.Sort(out)
		return slices.Compact(out)
	}
	if got := found(); len(got) > 0 {
		t.Errorf("in a healthy fabric the doctor reports %q, want no routing findings", got)
	}
	leaf := f.LeafOf(at.Owner)
	v4, v6 := f.SpineAddrs(leaf)
	_, err := leaf.Vtysh("-c", "configure terminal", "-c", "router bgp",
		"-c", "address-family ipv4 unicast", "-c", fmt.Sprintf("neighbor %s remove-private-AS", v4), "-c", "exit",
		"-c", "address-family ipv6 unicast", "-c", fmt.Sprintf("neighbor %s remove-private-AS", v6))
	must.Do(t, err)
	var want []string
	for _, n := range f.Nodes {
		if f.LeafOf(n) != leaf {
			want = append(want, "path "+n.Name)
		}
	}
	waitUntil(t, fmt.Sprintf("the doctor reports the shortened AS path as %q", want), eventually.Slack, func() bool {
		return slices.Equal(found(), want)
	})
}

// waitFabricHealthy waits until the fabric is healthy, and returns the owner and its epoch.
func waitFabricHealthy(t *testing.T, f *lab.Fabric) (to lab.Ownership) {
	t.Helper()
	waitUntil(t, "one node serves all clients and no node reports a problem", eventually.Slack, func() bool {
		var err error
		to, err = f.CheckHealthy(t.Context())
		return err == nil
	})
	return to
}

// waitForServingNode waits until one node other than except serves all clients, and returns it.
func waitForServingNode(t *testing.T, f *lab.Fabric, except *lab.Node) (owner *lab.Node) {
	t.Helper()
	from := lab.Now()
	waitUntil(t, "one new owner serves all clients", eventually.Slack, func() bool {
		owner = f.ServingNode()
		return owner != nil && owner != except
	})
	t.Logf("%s serves all clients after %v", owner.Name, lab.Now().Sub(from).Round(10*time.Millisecond))
	return owner
}
