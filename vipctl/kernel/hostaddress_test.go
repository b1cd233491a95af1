package kernel

import (
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
)

// onEth0 calls do with the host's eth0, in the host's namespace.
func onEth0(t *testing.T, host *nstest.Host, do func(netlink.Link) error) {
	t.Helper()
	host.Run(t, func() error {
		l, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		return do(l)
	})
}

// TestHostAddressBecomesPrimaryAgain checks that a host address that is removed and added back
// becomes the source address again, without side effects. It covers both values of
// promote_secondaries, with and without an audit while the address is missing.
func TestHostAddressBecomesPrimaryAgain(t *testing.T) {
	own := netip.MustParsePrefix("192.0.2.1/24")
	at := []vipctl.Address{
		{Link: "eth0", Prefix: vip4},
		{Link: "eth0", Prefix: netip.MustParsePrefix("192.0.2.201/24")},
		{Link: "eth0", Prefix: netip.MustParsePrefix("192.0.2.202/32")},
	}
	for _, promote := range []string{"0", "1"} {
		for _, seen := range []bool{false, true} {
			t.Run(fmt.Sprintf("promote_secondaries=%s, seen %v", promote, seen), func(t *testing.T) {
				k, host, _ := newLAN(t)
				host.Run(t, func() error {
					return os.WriteFile(sysctlPath("ipv4", "eth0", "promote_secondaries"), []byte(promote), 0)
				})
				addHostAddrs(t, host, "1")
				repair := func() (n int) {
					t.Helper()
					v := snapshot(t, k)
					d, err := v.FindMissing(at, nil, nil)
					if err == nil {
						err = k.RenewAddresses(v, d.Addresses, time.Minute)
					}
					must.Do(t, err)
					return len(d.Addresses)
				}
				repair()
				onEth0(t, host, func(l netlink.Link) error { return netlink.AddrDel(l, netlinkAddr(own)) })
				if seen {
					repair()
				}
				onEth0(t, host, func(l netlink.Link) error { return netlink.AddrAdd(l, netlinkAddr(own)) })
				repair()
				if n := repair(); n != 0 {
					t.Errorf("audit after the repair found %d incorrect addresses, want 0", n)
				}
				onEth0(t, host, func(netlink.Link) error {
					routes, err := netlink.RouteGet(netip.MustParseAddr("192.0.2.77").AsSlice())
					if err != nil || !routes[0].Src.Equal(own.Addr().AsSlice()) {
						t.Errorf("route lookup in the subnet = %v, %v; want source %v; addresses: %v",
							routes, err, own.Addr(), listAddrs(t, k))
					}
					return nil
				})
				must.Do(t, k.RemoveAddresses(at))
				checkOnLink(t, k, host, true)
			})
		}
	}
}

// TestOrderKeptBehindForeignPrimary checks that VIPs are not reordered if another program's address
// is the primary.
func TestOrderKeptBehindForeignPrimary(t *testing.T) {
	k, host, _ := newLAN(t)
	host.AddAddr(t, "eth0", "192.0.2.50/24")
	at := []vipctl.Address{{Link: "eth0", Prefix: vip4}}
	addAddrs(t, k, at...)
	host.AddAddr(t, "eth0", "192.0.2.1/24")
	if d, err := snapshot(t, k).FindMissing(at, nil, nil); err != nil || !d.Empty() {
		t.Errorf("FindMissing() with a foreign primary address = %v, %v; want no difference", d, err)
	}
}

// TestHostRoutesAreRestored checks that other programs' routes through an interface survive the
// removal of its only address.
func TestHostRoutesAreRestored(t *testing.T) {
	k, host, _ := newLAN(t)
	addAddrs(t, k, vipctl.Address{Link: "eth0", Prefix: vip4})
	prefix := func(s string) *netlink.Addr { return netlinkAddr(netip.MustParsePrefix(s)) }
	onEth0(t, host, func(l netlink.Link) error {
		for _, r := range []netlink.Route{
			{
				Dst:      prefix("203.0.113.0/24").IPNet,
				Gw:       netip.MustParseAddr("192.0.2.254").AsSlice(),
				Priority: 7,
				MTU:      1400,
			},
			{Dst: prefix("198.51.100.0/24").IPNet, Scope: unix.RT_SCOPE_LINK, Table: 100, Protocol: unix.RTPROT_STATIC},
		} {
			r.LinkIndex = l.Attrs().Index
			if err := netlink.RouteAdd(&r); err != nil {
				return err
			}
		}
		return nil
	})
	const direct, gateway = "198.51.100.0/24", "203.0.113.0/24"
	routes := func() (have string) {
		t.Helper()
		onEth0(t, host, func(netlink.Link) error {
			list, err := netlink.RouteListFiltered(unix.AF_INET, &netlink.Route{Table: unix.RT_TABLE_UNSPEC},
				netlink.RT_FILTER_TABLE)
			for _, r := range list {
				if r.Protocol != unix.RTPROT_KERNEL {
					have += fmt.Sprintf("%v metric %d mtu %d table %d\n", r.Dst, r.Priority, r.MTU, r.Table)
				}
			}
			return err
		})
		return have
	}
	before := routes()
	remove(t, k, vip4)
	if have := routes(); !strings.Contains(have, direct) || strings.Contains(have, gateway) {
		t.Errorf("routes after removing the only address:\n%swant only the route without a gateway", have)
	}
	addAddrs(t, k, vipctl.Address{Link: "eth0", Prefix: netip.MustParsePrefix("192.0.2.201/24")})
	if have := routes(); have != before || !strings.Contains(have, gateway) {
		t.Errorf("routes after adding another address:\n%swant\n%s", have, before)
	}
	// Replace a managed address in place.
	addAddrs(t, k, vipctl.Address{Link: "eth0", Prefix: netip.MustParsePrefix("192.0.2.201/25")},
		vipctl.Address{Link: "eth0", Prefix: vip4})
	if have := routes(); have != before || len(k.lostRoutes) != 0 {
		t.Errorf("routes after changing the prefix length:\n%swant none left to restore, and\n%s", have, before)
	}
}

// TestSingleVIPMovesBehindHostAddress checks that the host's own address becomes the first address
// of the interface again after it is removed and added back, also if the VIP is a /32.
func TestSingleVIPMovesBehindHostAddress(t *testing.T) {
	k, host, _ := newLAN(t)
	for _, scope := range []string{"all", "eth0"} {
		host.Run(t, func() error {
			return os.WriteFile(sysctlPath("ipv4", scope, "promote_secondaries"), []byte("0"), 0)
		})
	}
	at := []vipctl.Address{{Link: "eth0", Prefix: netip.MustParsePrefix("192.0.2.202/32")}}
	addAddrs(t, k, at...)
	if d, err := snapshot(t, k).FindMissing(at, nil, nil); err != nil || !d.Empty() {
		t.Errorf("FindMissing() without a host address = %v, %v; want no difference", d, err)
	}
	host.AddAddr(t, "eth0", "192.0.2.1/24")
	v := snapshot(t, k)
	d := must.Get(v.FindMissing(at, nil, nil))(t)
	must.Do(t, k.RenewAddresses(v, d.Addresses, time.Minute))
	onEth0(t, host, func(l netlink.Link) error {
		all, err := netlink.AddrList(l, unix.AF_INET)
		if len(all) != 2 || all[0].IP.String() != "192.0.2.1" {
			t.Errorf("addresses = %v, want 192.0.2.1 and then the VIP", all)
		}
		return err
	})
	if d, err := snapshot(t, k).FindMissing(at, nil, nil); err != nil || !d.Empty() {
		t.Errorf("FindMissing() after the repair = %v, %v; want no difference", d, err)
	}
	if got := must.Get(k.Sysctl("ipv4", "eth0", "promote_secondaries"))(t); got != "0" {
		t.Errorf("promote_secondaries after the repair = %s, want 0 (unchanged), because a container cannot set it",
			got)
	}
}
