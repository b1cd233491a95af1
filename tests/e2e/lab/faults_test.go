package lab

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/testbin"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// buildDir takes the program under test for the whole test run.
var buildDir string

// tellTime, in its environment, makes this program one that tells the time: each line is
// the time of day in seconds and boot time in nanoseconds.
const tellTime = "QUORATE_LAB_TELL_TIME"

func TestMain(m *testing.M) {
	for os.Getenv(tellTime) != "" {
		fmt.Println(time.Now().Unix(), int64(Now()))
		pause(20 * time.Millisecond)
	}
	if err := raisePriority(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	// Short leases expire when the machine is saturated, so run only three tests per CPU. Six tests
	// already use half of the kernel's neighbour table, which all namespaces share.
	os.Exit(RunTests(m, min(3*runtime.NumCPU(), 6), &buildDir))
}

// buildQuorate builds quorate once.
var buildQuorate = sync.OnceValues(func() (string, error) { return testbin.Build(buildDir) })

// outageBound is generous on purpose: how fast a fail-over is depends on the machine
// and is for tests/sim to hold to the design. A busy machine may miss it now and then.
const outageBound = 5 * time.Second

// testFault judges one doing of a fault; its error says that it did not come to its end.
func testFault(t *testing.T, c *Cluster, f Fault) (FaultResult, error) {
	t.Helper()
	said := c.watchStatus(t)
	row, err := c.RunFault(t.Context(), f)
	v := row.Verdict
	c.wantNoFalseOK(t, said(), v.From, v.To)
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

// TestKillAll kills all daemons at once with SIGKILL, so that only their kernel state remains. The
// fence must stop the replies when the lease expires, and the address lifetime must remove the VIP
// later. All daemons then restart with that stale state in place.
func TestKillAll(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const (
		lease = 250 * time.Millisecond
		gone  = 12 * time.Second
	)
	c := formedCluster(t, ClusterOptions{IPv6: true, Lease: lease})
	onlyOwnerHolds(t, c)
	for _, vip := range c.vips() {
		var a Address
		until(t, "the owner has "+vip.String(), eventually.Slack, func() (held bool) {
			var err error
			a, held, err = ownerOf(t, c).Host.LookupAddress(vip.Addr())
			must(t, err)
			return held
		})
		if a.Prefix != vip || a.ValidLft > 11 {
			t.Errorf("the owner has %v for %d s, want %v with a lifetime of about 10 s", a.Prefix, a.ValidLft, vip)
		}
	}

	var wg sync.WaitGroup
	for _, n := range c.Nodes {
		wg.Go(func() {
			if err := n.proc.Kill(); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	killed := Now()
	until(t, "the address is gone from every host", gone, func() bool {
		return !slices.ContainsFunc(c.Nodes, func(n *Node) bool {
			return holds(t, n, VIP4.Addr()) || holds(t, n, VIP6.Addr())
		})
	})
	t.Logf("the address was gone %v after the daemons", Now().Sub(killed))

	end := killed.Add(lease + fenceLate)
	for _, p := range append(c.Probes4, c.Probes6...) {
		tr := p.Trace()
		must(t, p.Err())
		if answering(p.Trace, end) {
			t.Errorf("%s was answered %v after the last daemon died, with a lease of %v",
				tr.Target, tr.Replies[len(tr.Replies)-1].At.Sub(killed), lease)
		}
		if got := Overlaps([]Trace{tr}); len(got) > 0 {
			t.Errorf("%s: two owners at %v", tr.Target, got)
		}
	}

	for _, n := range c.Nodes {
		must(t, n.Start())
	}
	healthy(t, c) // and the cluster is judged from start to end
}
