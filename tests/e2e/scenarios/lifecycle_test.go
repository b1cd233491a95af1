package scenarios

import (
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// fenceMargin is the fence's grace period plus the time that a reply takes to reach the probe.
const fenceMargin = 20 * time.Millisecond

// TestKillInPrivateMountNamespace kills an owner whose mount namespace is destroyed with it. The
// daemon's kernel state must stay in effect, and the next run must find it.
func TestKillInPrivateMountNamespace(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const lease = 250 * time.Millisecond
	c := formedCluster(t, lab.ClusterOptions{IPv6: true, Lease: lease, PrivateMounts: true})
	must.Do(t, repeatOnStall(t, c, func(w *stallWatch) error {
		owner, err := killOwner(t, c, w)
		if err != nil {
			return err
		}
		killed := lab.Now()
		end := killed.Add(lease + fenceMargin)
		waitUntil(t, "another lease has passed since the lease expired", 5*time.Second, func() bool {
			return lab.Now() > end.Add(lease)
		})
		if on := fencedInterfaces(t, owner.Host); !slices.Contains(on, "eth0") {
			t.Errorf("the fence of the killed daemon is attached to %v, want eth0 too", on)
		}
		checkNoRepliesSince(t, c, owner.Host, end)
		// This also proves that the addresses were still there, so that the fence kept them silent.
		return restartAfterKill(t, w, owner, killed, c.VIPs()...)
	}))
	waitHealthy(t, c)
	waitOnlyOwnerHasVIPs(t, c)
}

// TestSecondSignal sends SIGTERM to the owner while no node can take over, and then a second
// SIGTERM to force an immediate exit.
func TestSecondSignal(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const lease = lab.LongLease
	c := formedCluster(t, lab.ClusterOptions{})
	owner := ownerOf(t, c)
	rest := c.Without(owner).Nodes
	frozen := lab.Now()
	for _, n := range rest {
		must.Do(t, n.Process().Freeze())
	}
	must.Do(t, owner.Process().Terminate())
	waitForLog(t, owner, lease, "stopping: handing groups over to other nodes")
	seen := lab.Now()
	probe := c.Probes4[0]
	waitUntil(t, "the probe has sent more requests", lease, func() bool {
		return len(probe.TraceBetween(seen, lab.Now()).Requests) >= 5
	})
	// Otherwise a stall has used up the rest of the lease.
	if seen.Sub(frozen) < lease/2 && !probe.Trace().HasReplySince(seen) {
		t.Error("the owner stopped serving the VIP after the first SIGTERM, want it to serve while no node can take over")
	}
	must.Do(t, owner.Process().Terminate())
	sent := lab.Now()
	held := sent.Sub(frozen) < lease*3/4
	// Raft's goroutines get two seconds to exit. The VIPs are removed without waiting for them.
	err := owner.Process().Wait(3 * time.Second)
	if owner.Process().Running() {
		t.Fatalf("the owner is still running after the second SIGTERM, want it to exit: %v", err)
	}
	t.Logf("the owner exited %v after the second signal: %v", lab.Now().Sub(sent), err)
	if want := "second signal, exiting immediately"; held && !containsAll(readLog(t, owner.Process()), want) {
		t.Errorf("after the second SIGTERM, the owner's log lacks %q", want)
	}
	waitUntil(t, "the owner's lease has expired", 5*time.Second, func() bool {
		return lab.Now() > sent.Add(lease+fenceMargin)
	})
	checkNoReplies(t, "after the owner's exit, the probe", c.Probes4[0].Trace)
	checkNoRepliesSince(t, c, owner.Host, sent.Add(lease+fenceMargin))
	for _, n := range rest {
		must.Do(t, n.Process().Thaw())
	}
	must.Do(t, c.Without(owner).WaitHealthy(t.Context(), eventually.Slack))
	must.Do(t, owner.Start())
	waitHealthy(t, c)
	waitOnlyOwnerHasVIPs(t, c)
}

// TestLifetimeFence kills an owner that is fenced only by its address lifetimes. It does not test a
// freeze, which can cause two owners as docs/safety.md explains.
func TestLifetimeFence(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const (
		lease = 3 * time.Second
		grace = 1500 * time.Millisecond
	)
	c := formedCluster(t, lab.ClusterOptions{
		IPv6:           true,
		Lease:          lease,
		Fence:          "lifetime",
		AdvertInterval: 3 * time.Second,
	})
	owner := ownerOf(t, c)
	if on := fencedInterfaces(t, owner.Host); len(on) > 0 {
		t.Errorf("with `fence: lifetime`, BPF programs are attached to %v, want none", on)
	}
	must.Do(t, owner.Process().Kill())
	killed := lab.Now()
	waitUntil(t, "the killed owner's VIPs have expired", lease+grace, func() bool {
		return !slices.ContainsFunc(c.VIPAddrs(), func(vip netip.Addr) bool { return hasAddress(t, owner, vip) })
	})
	t.Logf("the addresses were gone %v after the kill", lab.Now().Sub(killed))
	must.Do(t, c.Without(owner).WaitHealthy(t.Context(), eventually.Slack))
	checkNoRepliesSince(t, c, owner.Host, killed.Add(lease+grace))
	v := must.Get(c.Judge(killed.Add(-4*lab.DefaultPeriod), lab.Now()))(t)
	t.Logf("outage %v, IPv6 %v, owners %v", v.Outage, v.Outage6, v.Owners)
	// The lease and its grace period (docs/safety.md#fence-lifetime), plus a stall on a busy
	// machine.
	if worst := max(v.Outage, v.Outage6); worst > lease+grace+maxStall {
		t.Errorf("the outage after the owner was killed = %v, want at most %v", worst, lease+grace+maxStall)
	}
}

// TestShortLease runs five nodes with a lease close to the configurable minimum.
func TestShortLease(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := formedCluster(t, lab.ClusterOptions{Nodes: 5, Lease: 60 * time.Millisecond})
	if _, err := testFault(t, c, lab.DemoFaults()[0]); err != nil {
		t.FailNow()
	}
	waitOnlyOwnerHasVIPs(t, c)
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
	c := formedCluster(t, lab.ClusterOptions{IPv6: true, Lease: lease})
	waitOnlyOwnerHasVIPs(t, c)
	for _, vip := range c.VIPs() {
		var a lab.Address
		waitUntil(t, "the owner has "+vip.String(), eventually.Slack, func() (held bool) {
			var err error
			a, held, err = ownerOf(t, c).Host.LookupAddress(vip.Addr())
			must.Do(t, err)
			return held
		})
		if a.Prefix != vip || a.ValidLft > 11 {
			t.Errorf("the owner has %v with a lifetime of %d s, want %v with at most 11 s", a.Prefix, a.ValidLft, vip)
		}
	}

	var wg sync.WaitGroup
	for _, n := range c.Nodes {
		wg.Go(func() {
			if err := n.Process().Kill(); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	killed := lab.Now()
	waitUntil(t, "the VIPs have expired on every host", gone, func() bool {
		return !slices.ContainsFunc(c.Nodes, func(n *lab.Node) bool {
			return hasAddress(t, n, lab.VIP4.Addr()) || hasAddress(t, n, lab.VIP6.Addr())
		})
	})
	t.Logf("the VIPs expired %v after the daemons were killed", lab.Now().Sub(killed))

	end := killed.Add(lease + fenceMargin)
	for _, p := range append(c.Probes4, c.Probes6...) {
		tr := p.Trace()
		must.Do(t, p.Err())
		if p.Trace().HasReplySince(end) {
			t.Errorf("a host replied for %s %v after the last daemon was killed, want no replies after the lease of %v",
				tr.Target, tr.Replies[len(tr.Replies)-1].At.Sub(killed), lease)
		}
		if got := lab.Overlaps([]lab.Trace{tr}); len(got) > 0 {
			t.Errorf("%s had two owners at %v, want never", tr.Target, got)
		}
	}

	for _, n := range c.Nodes {
		must.Do(t, n.Start())
	}
	waitHealthy(t, c) // the cleanup of newCluster checks the whole run
}
