package lab

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/eventually"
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
	c := formedCluster(t, ClusterOptions{IPv6: true, Lease: lease, PrivateMounts: true})
	must(t, repeatOnStall(t, c, func(w *stallWatch) error {
		owner, err := killOwner(t, c, w)
		if err != nil {
			return err
		}
		killed := Now()
		end := killed.Add(lease + fenceLate)
		until(t, "the lease is over for a while", 5*time.Second, func() bool { return Now() > end.Add(lease) })
		if on := fenced(t, owner.Host); !slices.Contains(on, "eth0") {
			t.Errorf("the fence of the killed daemon is attached to %v, want eth0 too", on)
		}
		quietFrom(t, c, owner.Host, end)
		// This also proves that the addresses were still there, so that the fence kept them silent.
		return restartAfterKill(t, w, owner, killed, c.vips()...)
	}))
	healthy(t, c)
	onlyOwnerHolds(t, c)
}

// TestSecondSignal sends SIGTERM to the owner while no node can take over, and then a second
// SIGTERM to force an immediate exit.
func TestSecondSignal(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const lease = LongLease
	c := formedCluster(t, ClusterOptions{})
	owner := ownerOf(t, c)
	rest := c.without(owner).Nodes
	frozen := Now()
	for _, n := range rest {
		must(t, n.proc.Freeze())
	}
	must(t, kill(owner.proc.Pid(), unix.SIGTERM))
	logged(t, owner, lease, "stopping: handing groups over to other nodes")
	seen := Now()
	probe := c.Probes4[0]
	until(t, "the probe has sent more requests", lease, func() bool {
		return len(probe.TraceBetween(seen, Now()).Requests) >= 5
	})
	// Otherwise a stall has used up the rest of the lease.
	if seen.Sub(frozen) < lease/2 && !answering(probe.Trace, seen) {
		t.Errorf("the owner stopped serving the VIP although no node could take over")
	}
	must(t, kill(owner.proc.Pid(), unix.SIGTERM))
	sent := Now()
	held := sent.Sub(frozen) < lease*3/4
	// Raft's own goroutines have two seconds to end; the addresses do not wait for them.
	err := owner.proc.Wait(3 * time.Second)
	if owner.proc.Running() {
		t.Fatal(err)
	}
	t.Logf("it ended %v after the second signal: %v", Now().Sub(sent), err)
	if held && !hasAll(output(t, owner.proc), "second signal, exiting immediately") {
		t.Errorf("the owner did not log the second signal")
	}
	until(t, "the lease is over", 5*time.Second, func() bool { return Now() > sent.Add(lease+fenceLate) })
	silent(t, "after the second signal", c.Probes4[0].Trace)
	quietFrom(t, c, owner.Host, sent.Add(lease+fenceLate))
	for _, n := range rest {
		must(t, n.proc.Thaw())
	}
	must(t, c.without(owner).WaitHealthy(t.Context(), eventually.Slack))
	must(t, owner.Start())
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
	c := formedCluster(t, ClusterOptions{IPv6: true, Lease: lease, Fence: "lifetime", AdvertInterval: 3 * time.Second})
	owner := ownerOf(t, c)
	if on := fenced(t, owner.Host); len(on) > 0 {
		t.Errorf("with fence: lifetime there are programs on %v", on)
	}
	must(t, owner.proc.Kill())
	killed := Now()
	until(t, "the addresses are gone", lease+grace, func() bool {
		return !slices.ContainsFunc(c.vipAddrs(), func(vip netip.Addr) bool { return holds(t, owner, vip) })
	})
	t.Logf("the addresses were gone %v after the kill", Now().Sub(killed))
	must(t, c.without(owner).WaitHealthy(t.Context(), eventually.Slack))
	quietFrom(t, c, owner.Host, killed.Add(lease+grace))
	v := need(c.Judge(killed.Add(-4*DefaultPeriod), Now()))(t)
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
	c := formedCluster(t, ClusterOptions{Nodes: 5, Lease: 60 * time.Millisecond})
	if _, err := testFault(t, c, DemoFaults()[0]); err != nil {
		t.FailNow()
	}
	onlyOwnerHolds(t, c)
}
