package host

import (
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/clock"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/fence"
	"github.com/quorate/quorate/vipctl/kernel"
)

// inNamespace runs a test in a new network namespace with an interface eth0. The interface is up
// and gets no automatic addresses, so nothing changes during the test by itself.
func inNamespace(t *testing.T, test func()) {
	t.Helper()
	h := nstest.New(t)
	nstest.Connect(t, h, "eth0", h, "peer0")
	h.Run(t, func() error { test(); return nil })
}

// A testDaemon stands in for the daemon of one cluster on a host that several clusters share.
type testDaemon struct {
	t       *testing.T
	cluster string
	kernel  *kernel.Kernel
	fence   *fence.Fence
	others  *OtherClusters
	kill    func() // releases the fence lock, as the death of the process would
}

func newTestDaemon(t *testing.T, cluster string, blocklist ...netip.Addr) *testDaemon {
	d := &testDaemon{t: t, cluster: cluster}
	var err error
	if d.kill, err = LockFence(cluster); err != nil {
		t.Fatal(err)
	}
	if d.kernel, err = kernel.Open(); err == nil {
		d.fence, err = fence.Open(fence.Options{Tag: FenceTag(cluster)})
	}
	if err == nil {
		err = d.fence.SetBlocklist(blocklist)
	}
	if err == nil {
		_, err = d.fence.AttachAll()
	}
	if err != nil {
		t.Fatal(err)
	}
	d.others = NewOtherClusters(d.kernel, cluster, slog.New(slog.DiscardHandler))
	return d
}

// hold opens the fence for the address and installs it, as an owner does.
func (d *testDaemon) hold(a netip.Prefix, lease time.Duration) error {
	if err := d.fence.SetUntil([]netip.Addr{a.Addr()}, clock.Read().Boot+vipctl.Boottime(lease)); err != nil {
		return err
	}
	return d.kernel.AddAddresses([]vipctl.Address{{Link: "eth0", Prefix: a}}, time.Minute)
}

// refresh checks the other clusters immediately, and returns the addresses that only they block.
func (d *testDaemon) refresh(vips ...netip.Addr) []netip.Addr {
	d.others.checkedAt = 0
	return d.others.refresh(vips, d.fence)
}

// removeStale runs the daemon's cleanup for the address, and reports whether that removed it.
func (d *testDaemon) removeStale(a netip.Addr) bool {
	d.t.Helper()
	removed, err := d.kernel.RemoveManagedAddresses([]netip.Addr{a})
	if err != nil {
		d.t.Errorf("RemoveManagedAddresses(%s) failed: %v", a, err)
	}
	return len(removed) > 0
}

// sharedVIP is the VIP that both test clusters use.
var sharedVIP = netip.MustParsePrefix("192.0.2.200/24")

// TestOtherClusterKeepsItsAddresses checks that the addresses of another cluster's daemon stay on
// this host while that daemon runs, and after its death until its lease expires. Only then are they
// stale.
func TestOtherClusterKeepsItsAddresses(t *testing.T) {
	inNamespace(t, func() {
		first := newTestDaemon(t, "first", sharedVIP.Addr())
		second := newTestDaemon(t, "second")
		if err := first.hold(sharedVIP, time.Hour); err != nil {
			t.Errorf("the first daemon failed to install the VIP: %v", err)
		}
		if second.removeStale(sharedVIP.Addr()) {
			t.Fatal("the cleanup removed the VIP of another running daemon, want it kept")
		}
		if err := second.hold(sharedVIP, time.Hour); err == nil || !strings.Contains(err.Error(), "another cluster") {
			t.Errorf("installing a VIP that another daemon holds = %v, want an error that mentions another cluster",
				err)
		}
		if err := second.fence.Delete([]netip.Addr{sharedVIP.Addr()}); err != nil {
			t.Errorf("delete the second daemon's fence entry: %v", err)
		}
		first.kill()
		if second.removeStale(sharedVIP.Addr()) {
			t.Fatal("the cleanup removed a dead daemon's VIP before its lease expired, want it kept")
		}
		if err := first.fence.SetUntil([]netip.Addr{sharedVIP.Addr()}, clock.Read().Boot); err != nil {
			t.Errorf("expire the first daemon's fence entry: %v", err)
		}
		if !second.removeStale(sharedVIP.Addr()) {
			t.Error("the cleanup kept a dead daemon's VIP after its lease expired, want it removed")
		}
	})
}

func TestBelongsToOtherDaemon(t *testing.T) {
	for _, c := range []struct {
		alive bool
		until vipctl.Boottime
		want  bool
	}{{true, 0, true}, {true, 9, true}, {false, 9, true}, {false, 5, false}, {false, 0, false}} {
		if got := belongsToOtherDaemon(c.alive, c.until, 5); got != c.want {
			t.Errorf("belongsToOtherDaemon(alive=%v, until=%d, now=5) = %v, want %v", c.alive, c.until, got, c.want)
		}
	}
}

// TestOtherClusterAddressIsNotFenced checks that the fence of one cluster gets no entry for an
// address that another cluster's daemon holds on this host, because the entry would block that
// daemon's traffic. An address that this cluster already holds keeps its entry.
func TestOtherClusterAddressIsNotFenced(t *testing.T) {
	inNamespace(t, func() {
		first := newTestDaemon(t, "first", sharedVIP.Addr())
		second := newTestDaemon(t, "second")
		if err := first.hold(sharedVIP, time.Hour); err != nil {
			t.Errorf("the first daemon failed to install the VIP: %v", err)
		}
		second.refresh(sharedVIP.Addr())
		first.refresh(sharedVIP.Addr())
		vips := []netip.Addr{sharedVIP.Addr()}
		until := clock.Now().Add(time.Hour)
		if err := second.others.WrapFence(fenceAdapter{second.fence}).Set(vips, until); err == nil {
			t.Error("writing a fence entry for a VIP that another daemon holds succeeded, want an error")
		}
		if entries, err := second.fence.Deadlines(); err != nil || len(entries) != 0 {
			t.Errorf("after a rejected write, the fence's Entries() = %v, %v; want no entries and no error",
				entries, err)
		}
		if err := first.others.WrapFence(fenceAdapter{first.fence}).Set(vips, until); err != nil {
			t.Errorf("renewing the fence entry of a VIP that this daemon holds = %v, want no error", err)
		}
		if err := first.fence.Delete(vips); err != nil {
			t.Errorf("delete the first daemon's fence entry: %v", err)
		}
		if err := second.others.WrapFence(fenceAdapter{second.fence}).Set(vips, until); err != nil {
			t.Errorf("writing a fence entry after the other daemon released the VIP = %v, want no error", err)
		}
	})
}

// TestFenceOfADeadCluster runs a cluster with a new name on a host that still has the fence of the
// previous cluster.
func TestFenceOfADeadCluster(t *testing.T) {
	other := netip.MustParseAddr("192.0.2.201")
	for name, rest := range map[string][]netip.Addr{"same VIPs": nil, "an additional VIP": {other}} {
		t.Run(name, func(t *testing.T) {
			inNamespace(t, func() {
				first := newTestDaemon(t, "first", append(rest, sharedVIP.Addr())...)
				if err := first.fence.SetUntil([]netip.Addr{sharedVIP.Addr()}, clock.Read().Boot); err != nil {
					t.Errorf("expire the first daemon's fence entry: %v", err)
				}
				second := newTestDaemon(t, "second")
				second.refresh(sharedVIP.Addr())
				wantUnchanged := func(when string) {
					t.Helper()
					left, err := fence.OtherFences(FenceTag("second"))
					if err != nil || len(left) != 1 || len(left[0].Entries) != 1 {
						t.Errorf("%s, OtherFences = %v, %v; want the old fence with its one entry", when, left, err)
					}
				}
				wantUnchanged("while the old cluster's daemon runs")
				first.kill()
				second.refresh(sharedVIP.Addr())
				wantUnchanged("while the new cluster's fence does not block the VIP")
				if err := second.fence.SetBlocklist([]netip.Addr{sharedVIP.Addr()}); err != nil {
					t.Errorf("set the second daemon's blocklist: %v", err)
				}
				second.refresh(sharedVIP.Addr())
				left, err := fence.OtherFences(FenceTag("second"))
				if err != nil || len(left) != len(rest) {
					t.Errorf("once the new cluster blocks the VIP, OtherFences = %v, %v; want %d fences",
						left, err, len(rest))
				}
				for _, o := range left {
					if len(o.Entries) != 0 || !slices.Equal(o.Guarded, rest) {
						t.Errorf("the dead cluster's fence = %+v, want no entries and the blocklist %v", o, rest)
					}
				}
			})
		})
	}
}

// TestAddressOfTwoClusters configures the same VIP in two clusters. Both daemons must report the
// problem until one configuration is fixed. A VIP that was removed from one configuration must
// leave that cluster's blocklist once the other cluster blocks it.
func TestAddressOfTwoClusters(t *testing.T) {
	inNamespace(t, func() {
		first := newTestDaemon(t, "first", sharedVIP.Addr())
		second := newTestDaemon(t, "second")
		if err := first.hold(sharedVIP, time.Hour); err != nil {
			t.Errorf("the first daemon failed to install the VIP: %v", err)
		}
		for range 2 {
			second.refresh(sharedVIP.Addr())
			first.refresh(sharedVIP.Addr())
		}
		for _, d := range []*testDaemon{first, second} {
			if p := d.others.Problems(); len(p) != 1 || !strings.Contains(p[0], sharedVIP.Addr().String()) {
				t.Errorf("with a VIP in two clusters, Problems() of cluster %s = %q, want one that names %s",
					d.cluster, p, sharedVIP.Addr())
			}
		}
		if blocked := second.refresh(); !slices.Equal(blocked, []netip.Addr{sharedVIP.Addr()}) {
			t.Errorf("after the VIP left this cluster's configuration, the addresses blocked by other clusters = %v, want [%s]",
				blocked, sharedVIP.Addr())
		}
		first.refresh(sharedVIP.Addr())
		for _, d := range []*testDaemon{first, second} {
			if p := d.others.Problems(); len(p) != 0 {
				t.Errorf("after the duplicate VIP was removed, Problems() of cluster %s = %q, want none", d.cluster, p)
			}
		}
	})
}
