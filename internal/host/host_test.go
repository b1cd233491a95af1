package host

import (
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/vmac"
)

// Each reconciliation updates whether the node address is on the host.
func TestRecentlyHadAddress(t *testing.T) {
	inNamespace(t, func() {
		k, err := kernel.Open()
		if err != nil {
			t.Errorf("kernel.Open() failed: %v", err)
			return
		}
		defer func() { _ = k.Close() }()
		eth0, err := netlink.LinkByName("eth0")
		if err != nil {
			t.Errorf("look up the test interface eth0: %v", err)
			return
		}
		emptyDoc := func() fsm.Document { return fsm.Document{} }
		macs := NewVMACManager(vmac.Of(k), "", emptyDoc, nil, slog.New(slog.DiscardHandler))
		h := New(Config{Kernel: k, VMACs: macs})
		at := &netlink.Addr{IPNet: netlink.NewIPNet(net.IPv4(192, 0, 2, 1))}
		own := netip.MustParseAddr("192.0.2.1")
		for _, step := range []struct {
			when   string
			change func(netlink.Link, *netlink.Addr) error
			want   bool
		}{
			{"before the address is added", nil, false},
			{"after the address was added", netlink.AddrAdd, true},
			{"after the address was deleted", netlink.AddrDel, false},
		} {
			if step.change != nil {
				must.Do(t, step.change(eth0, at))
			}
			var got bool
			nstest.Eventually(t, "Reconcile and RecentlyHadAddress finish before the address cache expires", func() bool {
				began := time.Now()
				must.Do(t, h.Reconcile(core.Reconcile{}, nil).Err)
				got = h.RecentlyHadAddress(own)
				return time.Since(began) < hostAddrsTTL
			})
			if got != step.want {
				t.Errorf("%s, RecentlyHadAddress(%s) = %v, want %v", step.when, own, got, step.want)
			}
		}
	})
}

// A Host without a LANWatcher must accept the calls that it would forward to one.
func TestHostWithoutLANWatcher(t *testing.T) {
	inNamespace(t, func() {
		k := must.Get(kernel.Open())(t)
		defer k.Close()
		h := New(Config{Kernel: k, VMACs: &VMACManager{}})
		must.Do(t, h.Remove(core.Resources{}))
		if h.AnnounceUnicast("eth0", nil) != nil {
			t.Error("AnnounceUnicast on a Host without a LANWatcher returned a function, want nil")
		}
	})
}

// An interface lookup that failed while the host's network was missing must be repeated, even if
// the network is back by the next check. Renaming an interface also counts as a change.
func TestNetworksChanged(t *testing.T) {
	inNamespace(t, func() {
		k, err := kernel.Open()
		if err != nil {
			t.Errorf("kernel.Open() failed: %v", err)
			return
		}
		defer k.Close()
		eth0, err := netlink.LinkByName("eth0")
		own := &netlink.Addr{IPNet: netlink.NewIPNet([]byte{192, 0, 2, 1})}
		own.Mask = []byte{255, 255, 255, 0}
		configure := func(errs ...error) {
			t.Helper()
			if err := errors.Join(errs...); err != nil {
				t.Errorf("configure the test interface eth0: %v", err)
			}
		}
		configure(err, netlink.AddrAdd(eth0, own))
		h := New(Config{Kernel: k, VMACs: &VMACManager{attachFence: func(string) error { return nil }}})
		if h.NetworksChanged() {
			t.Error("NetworksChanged() right after New = true, want false")
		}
		configure(netlink.AddrDel(eth0, own))
		if name, err := h.LinkFor(netip.MustParseAddr("192.0.2.200"), ""); err == nil {
			t.Errorf("LinkFor(192.0.2.200) after its subnet was removed from the host = %q, want an error", name)
		}
		configure(netlink.AddrAdd(eth0, own))
		if !h.NetworksChanged() {
			t.Error("NetworksChanged() after a subnet was removed and added again = false, want true")
		}
		for value, hasIPv6 := range map[string]bool{"1": false, "0": true} {
			configure(k.SetSysctl("ipv6", "eth0", "disable_ipv6", value))
			for addr, want := range map[string]bool{"192.0.2.200": true, "2001:db8::200": hasIPv6} {
				if _, err := h.LinkByName("eth0", netip.MustParseAddr(addr)); (err == nil) != want {
					t.Errorf("with disable_ipv6=%s, LinkByName(eth0, %s) = %v, want success: %v",
						value, addr, err, want)
				}
			}
		}
		configure(netlink.LinkSetDown(eth0), netlink.LinkSetName(eth0, "ens5"))
		if !h.NetworksChanged() {
			t.Error("first NetworksChanged() after an interface was renamed = false, want true")
		} else if h.NetworksChanged() {
			t.Error("second NetworksChanged() after an interface was renamed = true, want false")
		}
	})
}
