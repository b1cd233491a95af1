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

// A tenant has what the daemon of one cluster has on a host that several clusters share.
type tenant struct {
	t       *testing.T
	cluster string
	kernel  *kernel.Kernel
	fence   *fence.Fence
	others  *OtherClusters
	die     func()
}

func newTenant(t *testing.T, cluster string, guards ...netip.Addr) *tenant {
	d := &tenant{t: t, cluster: cluster}
	var err error
	if d.die, err = LockFence(cluster); err != nil {
		t.Fatal(err)
	}
	if d.kernel, err = kernel.Open(); err == nil {
		d.fence, err = fence.Open(fence.Options{Tag: FenceTag(cluster)})
	}
	if err == nil {
		err = d.fence.SetBlocklist(guards)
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

// hold puts the address on the host in the way in which an owner has it.
func (d *tenant) hold(a netip.Prefix, lease time.Duration) error {
	if err := d.fence.SetUntil([]netip.Addr{a.Addr()}, clock.Read().Boot+vipctl.Boottime(lease)); err != nil {
		return err
	}
	return d.kernel.AddAddresses([]vipctl.Address{{Link: "eth0", Prefix: a}}, time.Minute)
}

func (d *tenant) look(vips ...netip.Addr) []netip.Addr {
	d.others.checkedAt = 0
	return d.others.refresh(vips, d.fence)
}

// tookOff returns the addresses that the daemon removes as leftovers.
func (d *tenant) tookOff(a netip.Addr) bool {
	d.t.Helper()
	removed, err := d.kernel.RemoveManagedAddresses([]netip.Addr{a})
	if err != nil {
		d.t.Error(err)
	}
	return len(removed) > 0
}

var both = netip.MustParsePrefix("192.0.2.200/24")

// TestOtherClusterKeepsItsAddresses checks that what another cluster's daemon has on this host
// stays there while that daemon lives, and after its death until its lease is over. Only then is it
// a leftover.
func TestOtherClusterKeepsItsAddresses(t *testing.T) {
	inNamespace(t, func() {
		first := newTenant(t, "first", both.Addr())
		second := newTenant(t, "second")
		if err := first.hold(both, time.Hour); err != nil {
			t.Error(err)
		}
		if second.tookOff(both.Addr()) {
			t.Fatal("the address of a living daemon was taken off")
		}
		if err := second.hold(both, time.Hour); err == nil || !strings.Contains(err.Error(), "another cluster") {
			t.Errorf("a second daemon takes the address over: %v", err)
		}
		if err := second.fence.Delete([]netip.Addr{both.Addr()}); err != nil {
			t.Error(err)
		}
		first.die()
		if second.tookOff(both.Addr()) {
			t.Fatal("the address of a dead daemon was taken off within its lease")
		}
		if err := first.fence.SetUntil([]netip.Addr{both.Addr()}, clock.Read().Boot); err != nil {
			t.Error(err)
		}
		if !second.tookOff(both.Addr()) {
			t.Error("the address of a dead daemon stays after its lease")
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
			t.Errorf("alive %v, until %d: %v", c.alive, c.until, got)
		}
	}
}

// TestOtherClusterAddressIsNotFenced checks that the fence of one cluster gets no entry for an
// address that the daemon of another cluster has here, because that would silence it. An address
// that this cluster has here already keeps its entry.
func TestOtherClusterAddressIsNotFenced(t *testing.T) {
	inNamespace(t, func() {
		first := newTenant(t, "first", both.Addr())
		second := newTenant(t, "second")
		if err := first.hold(both, time.Hour); err != nil {
			t.Error(err)
		}
		second.look(both.Addr())
		first.look(both.Addr())
		vips, until := []netip.Addr{both.Addr()}, clock.Now().Add(time.Hour)
		if err := second.others.WrapFence(fenceAdapter{second.fence}).Set(vips, until); err == nil {
			t.Error("the second daemon may write an entry")
		}
		if entries, err := second.fence.Entries(); err != nil || len(entries) != 0 {
			t.Errorf("entries of the second: %v, %v", entries, err)
		}
		if err := first.others.WrapFence(fenceAdapter{first.fence}).Set(vips, until); err != nil {
			t.Errorf("the first daemon may not renew its entry: %v", err)
		}
		if err := first.fence.Delete(vips); err != nil {
			t.Error(err)
		}
		if err := second.others.WrapFence(fenceAdapter{second.fence}).Set(vips, until); err != nil {
			t.Errorf("when the first has let go, the second may not have the address: %v", err)
		}
	})
}

// TestFenceOfADeadCluster runs a cluster with a new name on a host that still has the fence of the
// previous cluster.
func TestFenceOfADeadCluster(t *testing.T) {
	other := netip.MustParseAddr("192.0.2.201")
	for name, rest := range map[string][]netip.Addr{"of the same addresses": nil, "of others too": {other}} {
		t.Run(name, func(t *testing.T) {
			inNamespace(t, func() {
				first := newTenant(t, "first", append(rest, both.Addr())...)
				if err := first.fence.SetUntil([]netip.Addr{both.Addr()}, clock.Read().Boot); err != nil {
					t.Error(err)
				}
				second := newTenant(t, "second")
				second.look(both.Addr())
				if left, err := fence.OtherFences(FenceTag("second")); err != nil || len(left) != 1 ||
					len(left[0].Entries) != 1 {
					t.Errorf("the fence of a living daemon was changed: %v, %v", left, err)
				}
				first.die()
				second.look(both.Addr())
				if left, err := fence.OtherFences(FenceTag("second")); err != nil || len(left) != 1 ||
					len(left[0].Entries) != 1 {
					t.Errorf("an address was taken out that no other fence guards: %v, %v", left, err)
				}
				if err := second.fence.SetBlocklist([]netip.Addr{both.Addr()}); err != nil {
					t.Error(err)
				}
				second.look(both.Addr())
				left, err := fence.OtherFences(FenceTag("second"))
				if err != nil || len(left) != len(rest) {
					t.Errorf("fences left: %v, %v", left, err)
				}
				for _, o := range left {
					if len(o.Entries) != 0 || !slices.Equal(o.Guarded, rest) {
						t.Errorf("left in the fence: %v", o)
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
		first := newTenant(t, "first", both.Addr())
		second := newTenant(t, "second")
		if err := first.hold(both, time.Hour); err != nil {
			t.Error(err)
		}
		for range 2 {
			second.look(both.Addr())
			first.look(both.Addr())
		}
		for _, d := range []*tenant{first, second} {
			if p := d.others.Problems(); len(p) != 1 || !strings.Contains(p[0], both.Addr().String()) {
				t.Errorf("%s says %q", d.cluster, p)
			}
		}
		if given := second.look(); !slices.Equal(given, []netip.Addr{both.Addr()}) {
			t.Errorf("when its document does not name the address, the second gives up %v", given)
		}
		first.look(both.Addr())
		for _, d := range []*tenant{first, second} {
			if p := d.others.Problems(); len(p) != 0 {
				t.Errorf("with one document corrected %s says %q", d.cluster, p)
			}
		}
	})
}
