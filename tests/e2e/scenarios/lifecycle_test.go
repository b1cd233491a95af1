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

// fenceLate is the fence's grace period plus the time that a reply takes to reach the probe.
const fenceLate = 20 * time.Millisecond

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
		end := killed.Add(lease + fenceLate)
		until(t, "the lease is over for a while", 5*time.Second, func() bool { return lab.Now() > end.Add(lease) })
		if on := fenced(t, owner.Host); !slices.Contains(on, "eth0") {
			t.Errorf("the fence of the killed daemon is attached to %v, want eth0 too", on)
		}
		quietFrom(t, c, owner.Host, end)
		// This also proves that the addresses were still there, so that the fence kept them silent.
		return restartAfterKill(t, w, owner, killed, c.VIPs()...)
	}))
	healthy(t, c)
	onlyOwnerHolds(t, c)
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
	logged(t, owner, lease, "stopping: handing groups over to other nodes")
	seen := lab.Now()
	probe := c.Probes4[0]
	until(t, "the probe has sent more requests", lease, func() bool {
		return len(probe.TraceBetween(seen, lab.Now()).Requests) >= 5
	})
	// Otherwise a stall has used up the rest of the lease.
	if seen.Sub(frozen) < lease/2 && !probe.Trace().HasReplySince(seen) {
		t.Errorf("the owner stopped serving the VIP although no node could take over")
	}
	must.Do(t, owner.Process().Terminate())
	sent := lab.Now()
	held := sent.Sub(frozen) < lease*3/4
	// Raft's own goroutines have two seconds to end; the addresses do not wait for them.
	err := owner.Process().Wait(3 * time.Second)
	if owner.Process().Running() {
		t.Fatal(err)
	}
	t.Logf("it ended %v after the second signal: %v", lab.Now().Sub(sent), err)
	if held && !hasAll(output(t, owner.Process()), "second signal, exiting immediately") {
		t.Errorf("the owner did not log the second signal")
	}
	until(t, "the lease is over", 5*time.Second, func() bool { return lab.Now() > sent.Add(lease+fenceLate) })
	silent(t, "after the second signal", c.Probes4[0].Trace)
	quietFrom(t, c, owner.Host, sent.Add(lease+fenceLate))
	for _, n := range rest {
		must.Do(t, n.Process().Thaw())
	}
	must.Do(t, c.Without(owner).WaitHealthy(t.Context(), eventually.Slack))
	must.Do(t, owner.Start())
	healthy(t, c)
	onlyOwnerHolds(t, c)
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
	c := formedCluster(t, lab.ClusterOptions{IPv6: true, Lease: lease, Fence: "lifetime", AdvertInterval: 3 * time.Second})
	owner := ownerOf(t, c)
	if on := fenced(t, owner.Host); len(on) > 0 {
		t.Errorf("with fence: lifetime there are programs on %v", on)
	}
	must.Do(t, owner.Process().Kill())
	killed := lab.Now()
	until(t, "the addresses are gone", lease+grace, func() bool {
		return !slices.ContainsFunc(c.VIPAddrs(), func(vip netip.Addr) bool { return holds(t, owner, vip) })
	})
	t.Logf("the addresses were gone %v after the kill", lab.Now().Sub(killed))
	must.Do(t, c.Without(owner).WaitHealthy(t.Context(), eventually.Slack))
	quietFrom(t, c, owner.Host, killed.Add(lease+grace))
	v := must.Get(c.Judge(killed.Add(-4*lab.DefaultPeriod), lab.Now()))(t)
	t.Logf("outage %v, IPv6 %v, owners %v", v.Outage, v.Outage6, v.Owners)
	// A lease, its grace, 1 % and a commit (docs/safety.md#fence-lifetime), and a busy machine.
	if worst := max(v.Outage, v.Outage6); worst > lease+grace+hiccup {
		t.Errorf("outage %v", worst)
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
	onlyOwnerHolds(t, c)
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
	onlyOwnerHolds(t, c)
	for _, vip := range c.VIPs() {
		var a lab.Address
		until(t, "the owner has "+vip.String(), eventually.Slack, func() (held bool) {
			var err error
			a, held, err = ownerOf(t, c).Host.LookupAddress(vip.Addr())
			must.Do(t, err)
			return held
		})
		if a.Prefix != vip || a.ValidLft > 11 {
			t.Errorf("the owner has %v for %d s, want %v with a lifetime of about 10 s", a.Prefix, a.ValidLft, vip)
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
	until(t, "the address is gone from every host", gone, func() bool {
		return !slices.ContainsFunc(c.Nodes, func(n *lab.Node) bool {
			return holds(t, n, lab.VIP4.Addr()) || holds(t, n, lab.VIP6.Addr())
		})
	})
	t.Logf("the address was gone %v after the daemons", lab.Now().Sub(killed))

	end := killed.Add(lease + fenceLate)
	for _, p := range append(c.Probes4, c.Probes6...) {
		tr := p.Trace()
		must.Do(t, p.Err())
		if p.Trace().HasReplySince(end) {
			t.Errorf("%s was answered %v after the last daemon died, with a lease of %v",
				tr.Target, tr.Replies[len(tr.Replies)-1].At.Sub(killed), lease)
		}
		if got := lab.Overlaps([]lab.Trace{tr}); len(got) > 0 {
			t.Errorf("%s: two owners at %v", tr.Target, got)
		}
	}

	for _, n := range c.Nodes {
		must.Do(t, n.Start())
	}
	healthy(t, c) // and the cluster is judged from start to end
}
