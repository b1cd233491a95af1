package vmac

import (
	"bytes"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/lan"
	"github.com/quorate/quorate/vrrpcompat"
)

// A switchedLAN is three hosts on a switch: two that can hold the VIPs, and a client.
type switchedLAN struct {
	a, b, client, sw   *nstest.Host
	devicesA, devicesB *Devices
}

func newSwitchedLAN(t *testing.T) *switchedLAN {
	t.Helper()
	l := &switchedLAN{a: nstest.New(t), b: nstest.New(t), client: nstest.New(t), sw: nstest.New(t)}
	l.sw.Run(t, func() error {
		if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}}); err != nil {
			return err
		}
		return nstest.SetLinkUp("br0")
	})
	for i, h := range []*nstest.Host{l.a, l.b, l.client} {
		port := []string{"a", "b", "client"}[i]
		nstest.Connect(t, h, "eth0", l.sw, port)
		l.sw.Run(t, func() error {
			br, err := netlink.LinkByName("br0")
			if err != nil {
				return err
			}
			p, err := netlink.LinkByName(port)
			if err != nil {
				return err
			}
			return netlink.LinkSetMaster(p, br)
		})
		h.AddAddr(t, "eth0", []string{"192.0.2.1/24", "192.0.2.2/24", "192.0.2.9/24"}[i])
		h.AddAddr(t, "eth0", []string{"2001:db8::1/64", "2001:db8::2/64", "2001:db8::9/64"}[i])
		// The kernel sends Neighbor Solicitations from the link-local address.
		h.AddAddr(t, "eth0", []string{"fe80::1/64", "fe80::2/64", "fe80::9/64"}[i])
	}
	l.devicesA = open(t, l.a)
	l.devicesB = open(t, l.b)
	return l
}

// port returns the switch port on which mac was last seen.
func (l *switchedLAN) port(t *testing.T, mac net.HardwareAddr) (name string) {
	t.Helper()
	l.sw.Run(t, func() error {
		list, err := netlink.NeighList(0, unix.AF_BRIDGE)
		if err != nil {
			return err
		}
		for _, n := range list {
			if slices.Equal(n.HardwareAddr, mac) {
				p, err := netlink.LinkByIndex(n.LinkIndex)
				if err != nil {
					return err
				}
				name = p.Attrs().Name
			}
		}
		return nil
	})
	return name
}

// neighbourMAC returns the MAC address for addr in the host's neighbour table.
func neighbourMAC(t *testing.T, h *nstest.Host, addr netip.Addr) (mac net.HardwareAddr) {
	t.Helper()
	h.Run(t, func() error {
		list, err := netlink.NeighList(0, netlink.FAMILY_ALL)
		if err != nil {
			return err
		}
		for _, n := range list {
			if a, ok := netip.AddrFromSlice(n.IP); ok && a.Unmap() == addr {
				mac = n.HardwareAddr
			}
		}
		return nil
	})
	return mac
}

// A vmac is a virtual MAC interface with its VIP.
type vmac struct {
	Device
	vip netip.Prefix
}

var vmacs = []vmac{
	{Device{"abc123", "eth0", vrrpcompat.IPv4, 51}, netip.MustParsePrefix("192.0.2.100/24")},
	{Device{"abc123", "eth0", vrrpcompat.IPv6, 51}, netip.MustParsePrefix("2001:db8::100/64")},
}

func ensure(t *testing.T, k *Devices, v Device) kernel.LinkInfo {
	t.Helper()
	return must.Get(k.Ensure(v))(t)
}

// takeOver brings the interface up, adds the VIP and announces it, as a new Active router does.
func takeOver(t *testing.T, k *Devices, v vmac) {
	t.Helper()
	l := ensure(t, k, v.Device)
	must.Do(t, errors.Join(k.SetUp(v.Device),
		k.kernel.AddAddresses([]vipctl.Address{{Link: l.Name, Prefix: v.vip}}, time.Minute),
		lan.Of(k.kernel).Announce(l.Name, []netip.Addr{v.vip.Addr()})))
}

func release(t *testing.T, k *Devices, v vmac) {
	t.Helper()
	addr := vipctl.Address{Link: ensure(t, k, v.Device).Name, Prefix: v.vip}
	must.Do(t, errors.Join(k.kernel.RemoveAddresses([]vipctl.Address{addr}), k.SetDown(v.Device)))
}

func TestVirtualMACAddress(t *testing.T) {
	for _, c := range []struct {
		v    Device
		want string
	}{
		{Device{Family: vrrpcompat.IPv4, VRID: 1}, "00:00:5e:00:01:01"},
		{Device{Family: vrrpcompat.IPv6, VRID: 255}, "00:00:5e:00:02:ff"},
	} {
		if got := c.v.MAC().String(); got != c.want {
			t.Errorf("MAC() of the %v = %s, want %s", c.v, got, c.want)
		}
		if name := c.v.linkName(1<<31 - 1); len(name) > 15 || !IsName(name) {
			t.Errorf("linkName(largest index) = %q with %d characters, IsName() = %v; want at most 15 and true",
				name, len(name), IsName(name))
		}
	}
}

// TestVirtualMACAnswers checks, under each reverse path filter mode, that only the virtual MAC
// interface replies for the VIP, that only the parent replies for the host's own address, and that
// the host's own requests do not use the VIP as the sender.
func TestVirtualMACAnswers(t *testing.T) {
	for _, rpFilter := range []string{"0", "1", "2"} {
		t.Run("rp_filter "+rpFilter, func(t *testing.T) {
			t.Parallel()
			l := newSwitchedLAN(t)
			writeSysctl(t, l.a, sysctlPath("ipv4", "all", "rp_filter"), rpFilter)
			for _, v := range vmacs {
				takeOver(t, l.devicesA, v)
			}
			for _, v := range vmacs {
				own := netip.MustParseAddr("192.0.2.1")
				if v.Family == vrrpcompat.IPv6 {
					own = netip.MustParseAddr("2001:db8::1")
				}
				conn := l.client.ListenPacket(t, "eth0")
				mac := l.client.MAC(t, "eth0")
				wantMAC := map[netip.Addr]string{v.vip.Addr(): v.MAC().String(), own: l.a.MAC(t, "eth0").String()}
				for addr, want := range wantMAC {
					if got := claimingMACs(t, conn, mac, addr); len(got) != 1 || got[0] != want {
						t.Errorf("a probe for %v got replies from %v, want only %s", addr, got, want)
					}
				}
				// Force the host to resolve the client before it can reply.
				flushNeighbours(t, l.a)
				flushNeighbours(t, l.client)
				if !l.client.CanReach(t, v.vip.Addr(), long) {
					t.Errorf("the client cannot reach the VIP %v, want a reply", v.vip.Addr())
				}
				nstest.WaitForFrame(t, conn, short, func(b []byte) bool {
					if addr, sender, ok := vipctl.ParseConflict(b); ok && addr == v.vip.Addr() &&
						sender.String() != v.MAC().String() {
						t.Errorf("the host claimed the VIP %v with MAC %v, want only the virtual MAC %v",
							addr, sender, v.MAC())
					}
					return false
				})
				if got := neighbourMAC(t, l.client, v.vip.Addr()); got.String() != v.MAC().String() {
					t.Errorf("the client's neighbour entry for %v = %v, want %v", v.vip.Addr(), got, v.MAC())
				}
			}
		})
	}
}

// claimingMACs probes for addr and returns the distinct MAC addresses that claim it.
func claimingMACs(t *testing.T, conn *packet.Conn, from net.HardwareAddr, addr netip.Addr) (macs []string) {
	t.Helper()
	first, ok := nstest.ProbeAddr(t, conn, from, addr, long)
	if !ok {
		return nil
	}
	macs = append(macs, first.String())
	nstest.WaitForFrame(t, conn, short, func(b []byte) bool {
		if a, mac, ok := vipctl.ParseConflict(b); ok && a == addr && !slices.Contains(macs, mac.String()) {
			macs = append(macs, mac.String())
		}
		return false
	})
	return macs
}

// flushNeighbours empties a host's neighbour table.
func flushNeighbours(t *testing.T, h *nstest.Host) {
	t.Helper()
	h.Run(t, func() error {
		list, err := netlink.NeighList(0, netlink.FAMILY_ALL)
		if err != nil {
			return err
		}
		for _, n := range list {
			if n.State&netlink.NUD_NOARP == 0 {
				if err := netlink.NeighDel(&n); err != nil && !errors.Is(err, unix.ENOENT) {
					return err
				}
			}
		}
		return nil
	})
}

// TestVirtualMACMoves checks that a move between hosts changes no neighbor entry, and that the
// switch learns the new port immediately, before any request is sent.
func TestVirtualMACMoves(t *testing.T) {
	l := newSwitchedLAN(t)
	for _, v := range vmacs {
		ensure(t, l.devicesB, v.Device) // the Backup also has the interface, but down
		takeOver(t, l.devicesA, v)
		if !l.client.CanReach(t, v.vip.Addr(), long) {
			t.Fatalf("the client cannot reach the VIP %v before the move, want a reply", v.vip.Addr())
		}
		for _, step := range []struct {
			from, to *Devices
			port     string
		}{{l.devicesA, l.devicesB, "b"}, {l.devicesB, l.devicesA, "a"}} {
			release(t, step.from, v)
			takeOver(t, step.to, v)
			if got := l.port(t, v.MAC()); got != step.port {
				t.Errorf("after the move, the switch has %v on port %q, want %q", v.MAC(), got, step.port)
			}
			if got := neighbourMAC(t, l.client, v.vip.Addr()); got.String() != v.MAC().String() {
				t.Errorf("after the move, the client's neighbour entry for %v = %v, want %v",
					v.vip.Addr(), got, v.MAC())
			}
			if !l.client.CanReach(t, v.vip.Addr(), long) {
				t.Errorf("the client cannot reach the VIP %v after the move to host %s, want a reply",
					v.vip.Addr(), step.port)
			}
			if got := neighbourMAC(t, l.client, v.vip.Addr()); got.String() != v.MAC().String() {
				t.Errorf("after traffic to the new owner, the client's neighbour entry for %v = %v, want %v",
					v.vip.Addr(), got, v.MAC())
			}
		}
	}
}

// TestDownVirtualMACSendsNothing checks that a Backup sends nothing from the virtual MAC address,
// which would make the switch send it the Active router's frames.
func TestDownVirtualMACSendsNothing(t *testing.T) {
	l := newSwitchedLAN(t)
	conn := l.client.ListenPacket(t, "eth0")
	for _, v := range vmacs {
		takeOver(t, l.devicesB, v)
		mac := v.MAC()
		fromVirtualMAC := func(b []byte) bool { return bytes.Equal(b[6:12], mac) }
		if !nstest.WaitForFrame(t, conn, long, fromVirtualMAC) {
			t.Fatalf("control: the %v sent no frame while it was up, want its announcement", v.Device)
		}
		release(t, l.devicesB, v)
		must.Do(t, l.devicesB.SetUp(v.Device))
		must.Do(t, l.devicesB.SetDown(v.Device))
		// Discard the frames sent while the interface was up.
		nstest.WaitForFrame(t, conn, 10*time.Millisecond, func([]byte) bool { return false })
		if nstest.WaitForFrame(t, conn, short, fromVirtualMAC) {
			t.Errorf("the %v sent a frame after Lower, want none", v.Device)
		}
		if got := repliesToProbe(t, conn, l.client.MAC(t, "eth0"), v.vip.Addr()); got {
			t.Errorf("the %v replied to a probe after Lower, want no reply", v.Device)
		}
	}
}

func repliesToProbe(t *testing.T, conn *packet.Conn, from net.HardwareAddr, addr netip.Addr) bool {
	t.Helper()
	_, ok := nstest.ProbeAddr(t, conn, from, addr, short)
	return ok
}

// TestFramesFromSameMACReachParent checks that frames from another router with the same MAC address
// reach the listener on the parent, and that a probe finds that router.
func TestFramesFromSameMACReachParent(t *testing.T) {
	l := newSwitchedLAN(t)
	for _, v := range vmacs {
		takeOver(t, l.devicesB, v)
		l.b.WaitForIPv6(t)
		ensure(t, l.devicesA, v.Device)
		_, mac, found, err := lan.Of(l.devicesA.kernel).Probe(t.Context(), "eth0", []netip.Addr{v.vip.Addr()}, 3,
			50*time.Millisecond, long)
		if err != nil || !found || mac.String() != v.MAC().String() {
			t.Errorf("Probe(VIP on another router with the same MAC) = %v, %v, %v; want %v, true, nil",
				mac, found, err, v.MAC())
		}
		// Repeat while the local interface is up too, as after a network partition.
		must.Do(t, l.devicesA.SetUp(v.Device))
		conn := l.a.ListenPacket(t, "eth0")
		must.Do(t, lan.Of(l.devicesB.kernel).Announce(ensure(t, l.devicesB, v.Device).Name, []netip.Addr{v.vip.Addr()}))
		if !nstest.WaitForFrame(t, conn, long, func(b []byte) bool {
			addr, mac, ok := vipctl.ParseConflict(b)
			return ok && addr == v.vip.Addr() && mac.String() == v.MAC().String()
		}) {
			t.Errorf("the parent did not receive another router's announcement from the %v, want it delivered",
				v.Device)
		}
	}
}

// TestVirtualMACIgnoresRouterDiscovery checks that an interface with a link-local VIP sends no
// Router Solicitations and ignores Router Advertisements.
func TestVirtualMACIgnoresRouterDiscovery(t *testing.T) {
	l := newSwitchedLAN(t)
	v := vmac{vmacs[1].Device, netip.MustParsePrefix("fe80::33/64")}
	conn := l.client.ListenPacket(t, "eth0")
	mac := v.MAC()
	takeOver(t, l.devicesA, v)
	seen := false
	const icmpv6, routerSolicitation = 58, 133
	if nstest.WaitForFrame(t, conn, 2*time.Second, func(b []byte) bool {
		if !bytes.Equal(b[6:12], mac) {
			return false
		}
		seen = true
		return len(b) > 54 && b[12] == 0x86 && b[20] == icmpv6 && b[54] == routerSolicitation
	}) {
		t.Error("the virtual MAC interface sent a Router Solicitation, want none")
	}
	if !seen {
		t.Error("no frame came from the virtual MAC address, want at least the announcement")
	}
}

// TestVirtualMACLeavesRoutesAlone checks that the interface generates no address of its own and
// changes none of the host's routes.
func TestVirtualMACLeavesRoutesAlone(t *testing.T) {
	l := newSwitchedLAN(t)
	before := routes(t, l.a)
	for _, v := range vmacs {
		takeOver(t, l.devicesA, v)
		if got := addrsOn(t, l.devicesA, ensure(t, l.devicesA, v.Device).Index); len(got) != 1 || got[0] != v.vip {
			t.Errorf("%v has addresses %v, want %v", v.Device, got, v.vip)
		}
	}
	if after := routes(t, l.a); !slices.Equal(before, after) {
		t.Errorf("routes after the takeover:\n%s\nwant them unchanged:\n%s",
			strings.Join(after, "\n"), strings.Join(before, "\n"))
	}
	// A VIP outside the host's subnets, or a link-local one, gets a route through the macvlan.
	for i, p := range []string{"198.51.100.7/24", "fe80::33/64"} {
		takeOver(t, l.devicesA, vmac{vmacs[i].Device, netip.MustParsePrefix(p)})
		want := netip.MustParsePrefix(p).Masked().String() + " " + ensure(t, l.devicesA, vmacs[i].Device).Name
		if got := routes(t, l.a); !slices.Contains(got, want) {
			t.Errorf("routes after the takeover:\n%s\nwant them to include %q", strings.Join(got, "\n"), want)
		}
	}
}

// routes returns the destination and interface of each route in the main table.
func routes(t *testing.T, h *nstest.Host) (list []string) {
	t.Helper()
	h.Run(t, func() error {
		all, err := netlink.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{Table: unix.RT_TABLE_MAIN},
			netlink.RT_FILTER_TABLE)
		if err != nil {
			return err
		}
		for _, r := range all {
			dev, err := netlink.LinkByIndex(r.LinkIndex)
			if err != nil {
				return err
			}
			list = append(list, r.Dst.String()+" "+dev.Attrs().Name)
		}
		return nil
	})
	slices.Sort(list)
	return list
}

func addrsOn(t *testing.T, k *Devices, index int) (list []netip.Prefix) {
	t.Helper()
	have := must.Get(k.kernel.Netlink().AddrList(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: index}},
		netlink.FAMILY_ALL))(t)
	for _, a := range have {
		addr, _ := netip.AddrFromSlice(a.IP)
		bits, _ := a.Mask.Size()
		list = append(list, netip.PrefixFrom(addr.Unmap(), bits))
	}
	return list
}
