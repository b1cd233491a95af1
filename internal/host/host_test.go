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
			t.Error(err)
			return
		}
		defer func() { _ = k.Close() }()
		eth0, err := netlink.LinkByName("eth0")
		if err != nil {
			t.Error(err)
			return
		}
		emptyDoc := func() fsm.Document { return fsm.Document{} }
		macs := NewVMACManager(vmac.Of(k), "", emptyDoc, nil, slog.New(slog.DiscardHandler))
		h := New(Config{Kernel: k, VMACs: macs})
		at := &netlink.Addr{IPNet: netlink.NewIPNet(net.IPv4(192, 0, 2, 1))}
		own := netip.MustParseAddr("192.0.2.1")
		for _, step := range []struct {
			change func(netlink.Link, *netlink.Addr) error
			want   bool
		}{{nil, false}, {netlink.AddrAdd, true}, {netlink.AddrDel, false}} {
			if step.change != nil {
				must.Do(t, step.change(eth0, at))
			}
			var got bool
			nstest.Eventually(t, "a result from a snapshot that has not expired", func() bool {
				began := time.Now()
				must.Do(t, h.Reconcile(nil, nil, nil).Err)
				got = h.RecentlyHadAddress(own)
				return time.Since(began) < hostAddrsTTL
			})
			if got != step.want {
				t.Errorf("RecentlyHadAddress = %v, want %v", got, step.want)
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

// TestNetworksChanged: what was found out about devices while the host was without its network does
// not stay, even if all is as before at the next look. And a device may have another name then.
func TestNetworksChanged(t *testing.T) {
	inNamespace(t, func() {
		k, err := kernel.Open()
		if err != nil {
			t.Error(err)
			return
		}
		defer k.Close()
		eth0, err := netlink.LinkByName("eth0")
		own := &netlink.Addr{IPNet: netlink.NewIPNet([]byte{192, 0, 2, 1})}
		own.Mask = []byte{255, 255, 255, 0}
		must := func(errs ...error) {
			t.Helper()
			if err := errors.Join(errs...); err != nil {
				t.Error(err)
			}
		}
		must(err, netlink.AddrAdd(eth0, own))
		h := New(Config{Kernel: k, VMACs: &VMACManager{attachFence: func(string) error { return nil }}})
		if h.NetworksChanged() {
			t.Error("nothing was changed")
		}
		must(netlink.AddrDel(eth0, own))
		if name, err := h.LinkFor(netip.MustParseAddr("192.0.2.200"), ""); err == nil {
			t.Errorf("without the network it is on %s", name)
		}
		must(netlink.AddrAdd(eth0, own))
		if !h.NetworksChanged() {
			t.Error("it stays without a device")
		}
		for value, fits := range map[string]bool{"1": false, "0": true} {
			must(k.SetSysctl("ipv6", "eth0", "disable_ipv6", value))
			for addr, want := range map[string]bool{"192.0.2.200": true, "2001:db8::200": fits} {
				if _, err := h.LinkByName("eth0", netip.MustParseAddr(addr)); (err == nil) != want {
					t.Errorf("disable_ipv6 is %s: %s: %v", value, addr, err)
				}
			}
		}
		must(netlink.LinkSetDown(eth0), netlink.LinkSetName(eth0, "ens5"))
		if !h.NetworksChanged() || h.NetworksChanged() {
			t.Error("another name must be news once")
		}
	})
}
