package interop

import (
	"cmp"
	"flag"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

var failoversFor = flag.Duration("failovers", 15*time.Second,
	"how long to repeat failovers within a cluster next to an outside Backup router")

// TestFailoversBesideKeepalived runs keepalived as Backup next to a cluster whose group fails over
// repeatedly. It then stops the whole cluster and brings it back.
func TestFailoversBesideKeepalived(t *testing.T) {
	tier.Long(t)
	t.Parallel() // it mostly waits for timers
	testFailovers(t, func(t *testing.T, h *lab.Host) peer { return startKeepalived(t, h, nil) })
}

// TestFailoversBesideFRR is like TestFailoversBesideKeepalived, with FRR's vrrpd.
func TestFailoversBesideFRR(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	testFailovers(t, func(t *testing.T, h *lab.Host) peer { return startFRR(t, h) })
}

// Settings of the failover tests.
const (
	failoverInterval = time.Second
	outsidePriority  = 100
	failoverLease    = 250 * time.Millisecond
	faultDuration    = 1500 * time.Millisecond
)

// A failoverTest has a cluster with one dual-stack group, and an outside Backup router.
type failoverTest struct {
	t       *testing.T
	retry   eventually.RetryFunc
	cluster *lab.Cluster
	router  *lab.Host
	watch   *lab.VRRPWatch
}

func testFailovers(t *testing.T, start func(*testing.T, *lab.Host) peer) {
	t.Helper()
	eventually.Passes(t, func(t *testing.T, retry eventually.RetryFunc) { failOver(t, retry, start) })
}

func failOver(t *testing.T, retry eventually.RetryFunc, start func(*testing.T, *lab.Host) peer) {
	t.Helper()
	l := lab.NewForTest(t)
	binary := must.Get(build())(t)
	ft := &failoverTest{t: t, retry: retry, router: addHost(t, l, "outside", 104)}
	ft.watch = must.Get(ft.router.StartVRRPWatch(lab.VIP4.Addr(), lab.VIP6.Addr()))(t)
	outside := start(t, ft.router)
	ft.cluster = must.Get(lab.StartCluster(t.Context(), l, lab.ClusterOptions{
		Binary:         binary,
		Nice:           lab.PackagedNice,
		IPv6:           true,
		AdvertInterval: failoverInterval,
		Lease:          failoverLease,
		StablePeriod:   500 * time.Millisecond,
	}))(t)
	var configs []peerConfig
	for _, v := range []netip.Prefix{lab.VIP4, lab.VIP6} {
		addrs := []netip.Prefix{v}
		configs = append(configs, peerConfig{
			virtual:  virtualRouter{vrid: lab.VRID, version: 3, addresses: addrs, interval: failoverInterval},
			priority: outsidePriority, interval: failoverInterval, vips: addrs,
		})
	}
	must.Do(t, outside.configure(configs))
	began := lab.Now()
	pause(maxDownTimer) // a Backup that received no adverts would take over within this time
	ft.failovers(began)
	ft.loseCluster("stopped", ft.stopAll)
	ft.loseCluster("killed", ft.killAll)
	// The lab forbids any overlap between two nodes. This limit is for the outside router.
	worst := longestSpan(ft.overlaps(began, lab.Now()))
	t.Logf("longest overlap %v, with an advert interval of %v", worst, failoverInterval)
	if limit := failoverInterval + loadSlack; worst > limit {
		t.Errorf("two hosts served a VIP at once for %v, want at most %v", worst, limit)
	}
	for _, n := range ft.cluster.Nodes {
		checkNoPanic(t, n.Process())
	}
}

// failovers makes the group fail over within the cluster. The outside router must stay Backup.
func (ft *failoverTest) failovers(began lab.Instant) {
	ft.t.Helper()
	count := 0
	for end := lab.Now().Add(*failoversFor); lab.Now() < end; {
		for _, name := range []string{"kill", "move", "freeze", "stop"} {
			f, ok := lab.FaultByName(name)
			if !ok {
				ft.t.Fatalf("the lab has no fault named %q", name)
			}
			row := must.Get(ft.cluster.RunFault(ft.t.Context(), f.WithDuration(faultDuration)))(ft.t)
			if ft.watch.WasActive(began, lab.Now()) {
				ft.retry("the outside router left Backup during %s at %s: outage %v, IPv6 %v; its adverts: %+v",
					row.Fault, row.Node, row.Verdict.Outage, row.Verdict.Outage6, ft.watch.Adverts(began, lab.Now()))
				return
			}
			if row.Verdict.TwoOwners != 0 {
				ft.t.Errorf("fault %s: two nodes of the cluster served the VIP at once for %v, want 0",
					row.Fault, row.Verdict.TwoOwners)
			}
			count++
			if lab.Now() > end {
				break
			}
		}
	}
	must.Do(ft.t, ft.watch.Err())
	ft.t.Logf("%d failovers inside the cluster in %v, and the outside router stayed Backup",
		count, lab.Now().Sub(began).Round(time.Second))
}

// loseCluster stops or kills all nodes. The outside router must take over when its timer expires,
// and give the VIPs back when the nodes return.
func (ft *failoverTest) loseCluster(how string, stop func() error) {
	ft.t.Helper()
	from := lab.Now()
	must.Do(ft.t, stop())
	last := ft.lastAdvert(from)
	// After an advert with priority 0 a Backup waits only for its skew time. Otherwise it waits for
	// its down timer.
	limit := downTimer(virtualRouter{version: 3, interval: failoverInterval}, outsidePriority)
	if last.Priority == 0 {
		limit -= 3 * failoverInterval
	}
	until(ft.t, "the outside router serves the IPv4 and IPv6 VIPs", limit, func() bool {
		return ft.firstOutsideReply(ft.cluster.Probes4[0], from) > 0 &&
			ft.firstOutsideReply(ft.cluster.Probes6[0], from) > 0
	})
	ft.t.Logf("cluster %s: last advert with priority %d; the outside router served %v later (IPv6: %v), timer %v",
		how, last.Priority, ft.firstOutsideReply(ft.cluster.Probes4[0], from).Sub(last.At),
		ft.firstOutsideReply(ft.cluster.Probes6[0], from).Sub(last.At), limit)
	pause(failoverInterval)
	back := lab.Now()
	for _, n := range ft.cluster.Nodes {
		must.Do(ft.t, n.Start())
	}
	if err := ft.cluster.WaitHealthy(ft.t.Context(), startLimit); err != nil {
		ft.t.Fatalf("the restarted cluster did not take the VIPs back from the outside router: %v", err)
	}
	overlap := longestSpan(ft.overlaps(from, lab.Now()))
	ft.t.Logf("cluster restarted: healthy after %v; longest overlap %v",
		lab.Now().Sub(back).Round(time.Millisecond), overlap)
	settled := lab.Now()
	pause(2 * failoverInterval)
	if last := ft.watch.Adverts(settled, lab.Now()); len(last) > 0 {
		// A stall of the owner or the router can exceed the router's down timer.
		ft.retry("the outside router sent adverts after the cluster returned, want none: %+v", last)
	}
}

func (ft *failoverTest) stopAll() error {
	return ft.each(func(n *lab.Node) error { return n.Process().Stop(15 * time.Second) })
}

func (ft *failoverTest) killAll() error {
	return ft.each(func(n *lab.Node) error { return n.Process().Kill() })
}

func (ft *failoverTest) each(f func(*lab.Node) error) error {
	var wg sync.WaitGroup
	errs := make([]error, len(ft.cluster.Nodes))
	for i, n := range ft.cluster.Nodes {
		wg.Go(func() { errs[i] = f(n) })
	}
	wg.Wait()
	return cmp.Or(errs...)
}

// lastAdvert returns the cluster's latest advert, which may be up to two intervals older than
// since.
func (ft *failoverTest) lastAdvert(since lab.Instant) (last lab.Advert) {
	for _, n := range ft.cluster.Nodes {
		for _, a := range ft.cluster.Watches[n.Name].Adverts(since.Add(-2*failoverInterval), lab.Now()) {
			if a.At > last.At {
				last = a
			}
		}
	}
	return last
}

// firstOutsideReply returns the time of the first reply after since from a host outside the
// cluster, or 0 if there is none. It cannot match the router's name, because FRR replies from a
// virtual MAC address.
func (ft *failoverTest) firstOutsideReply(p *lab.Probe, since lab.Instant) lab.Instant {
	for _, a := range p.TraceBetween(since, lab.Now()).Replies {
		if ft.cluster.Node(a.Host) == nil {
			return a.At
		}
	}
	return 0
}

func (ft *failoverTest) overlaps(from, to lab.Instant) (all []lab.Span) {
	for _, p := range []*lab.Probe{ft.cluster.Probes4[0], ft.cluster.Probes6[0]} {
		must.Do(ft.t, p.Err())
		all = append(all, lab.Overlaps([]lab.Trace{p.TraceBetween(from, to)})...)
	}
	return all
}

func longestSpan(all []lab.Span) (worst time.Duration) {
	for _, s := range all {
		worst = max(worst, s.Length())
	}
	return worst
}
