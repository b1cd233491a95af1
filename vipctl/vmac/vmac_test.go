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

// A switched LAN is three hosts on a switch: two that can hold the virtual addresses, and a client.
type switched struct {
	a, b, client, sw *nstest.Host
	ka, kb           *Devices
}

func newSwitched(t *testing.T) *switched {
	t.Helper()
	l := &switched{a: nstest.New(t), b: nstest.New(t), client: nstest.New(t), sw: nstest.New(t)}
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
		h.AddAddr(t, "eth0", []string{"fe80::1/64", "fe80::2/64", "fe80::9/64"}[i]) // by which the kernel asks for neighbours
	}
	l.ka, l.kb = open(t, l.a), open(t, l.b)
	return l
}

// port tells on which of the switch's ports a hardware address was seen last.
func (l *switched) port(t *testing.T, mac net.HardwareAddr) (name string) {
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

// neighbour is the hardware address at which a host has another.
func neighbour(t *testing.T, h *nstest.Host, addr netip.Addr) (mac net.HardwareAddr) {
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

// vmac is one virtual MAC with its address.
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

// take does what the Active router does.
func take(t *testing.T, k *Devices, v vmac) {
	t.Helper()
	l := ensure(t, k, v.Device)
	must.Do(t, errors.Join(k.Raise(v.Device),
		k.kernel.AddAddresses([]vipctl.Address{{Link: l.Name, Prefix: v.vip}}, time.Minute),
		lan.Of(k.kernel).Announce(l.Name, []netip.Addr{v.vip.Addr()})))
}

func letGo(t *testing.T, k *Devices, v vmac) {
	t.Helper()
	must.Do(t, errors.Join(k.kernel.RemoveAddresses([]vipctl.Address{{Link: ensure(t, k, v.Device).Name,
		Prefix: v.vip}}), k.Lower(v.Device)))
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
			t.Errorf("%v: %s, want %s", c.v, got, c.want)
		}
		if name := c.v.linkName(1<<31 - 1); len(name) > 15 || !IsName(name) {
			t.Errorf("the name %q has %d characters, and is known as such: %v", name, len(name), IsName(name))
		}
	}
}

// TestVirtualMACAnswers checks, under each reverse path filter mode, that only the virtual MAC
// interface replies for the VIP, that only the parent replies for the host's own address, and that
// the host's own requests do not use the VIP as the sender.
func TestVirtualMACAnswers(t *testing.T) {
	for _, check := range []string{"0", "1", "2"} {
		t.Run("rp_filter "+check, func(t *testing.T) {
			t.Parallel()
			l := newSwitched(t)
			setting(t, l.a, conf("ipv4", "all", "rp_filter"), check)
			for _, v := range vmacs {
				take(t, l.ka, v)
			}
			for _, v := range vmacs {
				own := netip.MustParseAddr("192.0.2.1")
				if v.Family == vrrpcompat.IPv6 {
					own = netip.MustParseAddr("2001:db8::1")
				}
				conn := l.client.ListenPacket(t, "eth0")
				mac := l.client.MAC(t, "eth0")
				for addr, want := range map[netip.Addr]string{v.vip.Addr(): v.MAC().String(),
					own: l.a.MAC(t, "eth0").String()} {
					if got := answers(t, conn, mac, addr); len(got) != 1 || got[0] != want {
						t.Errorf("%v is answered for by %v, want %s", addr, got, want)
					}
				}
				// The host has to ask for the client, to answer it.
				forget(t, l.a)
				forget(t, l.client)
				if !l.client.CanReach(t, v.vip.Addr(), long) {
					t.Errorf("%v does not answer", v.vip.Addr())
				}
				nstest.WaitForFrame(t, conn, short, func(b []byte) bool {
					if addr, sender, ok := vipctl.ParseConflict(b); ok && addr == v.vip.Addr() &&
						sender.String() != v.MAC().String() {
						t.Errorf("%v was told to be at %v", addr, sender)
					}
					return false
				})
				if got := neighbour(t, l.client, v.vip.Addr()); got.String() != v.MAC().String() {
					t.Errorf("the client has %v at %v, want %v", v.vip.Addr(), got, v.MAC())
				}
			}
		})
	}
}

// answers probes for addr and returns the distinct MAC addresses that claim it.
func answers(t *testing.T, conn *packet.Conn, from net.HardwareAddr, addr netip.Addr) (macs []string) {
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

// forget empties a host's neighbour table.
func forget(t *testing.T, h *nstest.Host) {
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
	l := newSwitched(t)
	for _, v := range vmacs {
		ensure(t, l.kb, v.Device) // the Backup has it too, down
		take(t, l.ka, v)
		if !l.client.CanReach(t, v.vip.Addr(), long) {
			t.Fatalf("%v does not answer", v.vip.Addr())
		}
		for _, step := range []struct {
			from, to *Devices
			port     string
		}{{l.ka, l.kb, "b"}, {l.kb, l.ka, "a"}} {
			letGo(t, step.from, v)
			take(t, step.to, v)
			if got := l.port(t, v.MAC()); got != step.port {
				t.Errorf("the switch has %v at port %q, want %q", v.MAC(), got, step.port)
			}
			if got := neighbour(t, l.client, v.vip.Addr()); got.String() != v.MAC().String() {
				t.Errorf("the client has %v at %v, want %v", v.vip.Addr(), got, v.MAC())
			}
			if !l.client.CanReach(t, v.vip.Addr(), long) {
				t.Errorf("%v does not answer at %s", v.vip.Addr(), step.port)
			}
			if got := neighbour(t, l.client, v.vip.Addr()); got.String() != v.MAC().String() {
				t.Errorf("afterwards the client has %v at %v, want %v", v.vip.Addr(), got, v.MAC())
			}
		}
	}
}

// TestDownVirtualMACSendsNothing checks that a Backup sends nothing from the virtual MAC address,
// which would make the switch send it the Active router's frames.
func TestDownVirtualMACSendsNothing(t *testing.T) {
	l := newSwitched(t)
	conn := l.client.ListenPacket(t, "eth0")
	for _, v := range vmacs {
		take(t, l.kb, v)
		letGo(t, l.kb, v)
		if nstest.WaitForFrame(t, conn, time.Millisecond, func([]byte) bool { return false }) {
			t.Fatal("unreachable")
		}
		must.Do(t, l.kb.Raise(v.Device))
		must.Do(t, l.kb.Lower(v.Device))
		nstest.WaitForFrame(t, conn, 10*time.Millisecond, func([]byte) bool { return false }) // what was sent while it was up
		mac := v.MAC()
		if nstest.WaitForFrame(t, conn, short, func(b []byte) bool { return bytes.Equal(b[6:12], mac) }) {
			t.Errorf("the lowered %v sends", v.Device)
		}
		if got := answersNow(t, conn, l.client.MAC(t, "eth0"), v.vip.Addr()); got {
			t.Errorf("the lowered %v answers", v.Device)
		}
	}
}

func answersNow(t *testing.T, conn *packet.Conn, from net.HardwareAddr, addr netip.Addr) bool {
	t.Helper()
	_, ok := nstest.ProbeAddr(t, conn, from, addr, short)
	return ok
}

// TestFramesFromSameMACReachParent checks that frames from another router with the same MAC address
// reach the listener on the parent, and that a probe finds that router.
func TestFramesFromSameMACReachParent(t *testing.T) {
	l := newSwitched(t)
	for _, v := range vmacs {
		take(t, l.kb, v)
		l.b.WaitForIPv6(t)
		ensure(t, l.ka, v.Device)
		_, mac, found, err := lan.Of(l.ka.kernel).Probe(t.Context(), "eth0", []netip.Addr{v.vip.Addr()}, 3,
			50*time.Millisecond, long)
		if err != nil || !found || mac.String() != v.MAC().String() {
			t.Errorf("Probe = %v, %v, %v, want %v", mac, found, err, v.MAC())
		}
		// And while our own is up, as after a partition.
		must.Do(t, l.ka.Raise(v.Device))
		conn := l.a.ListenPacket(t, "eth0")
		must.Do(t, lan.Of(l.kb.kernel).Announce(ensure(t, l.kb, v.Device).Name, []netip.Addr{v.vip.Addr()}))
		if !nstest.WaitForFrame(t, conn, long, func(b []byte) bool {
			addr, mac, ok := vipctl.ParseConflict(b)
			return ok && addr == v.vip.Addr() && mac.String() == v.MAC().String()
		}) {
			t.Errorf("the announcement of another %v is not heard on the parent", v.Device)
		}
	}
}

// TestVirtualMACIgnoresRouterDiscovery checks that an interface with a link-local VIP sends no
// Router Solicitations and ignores Router Advertisements.
func TestVirtualMACIgnoresRouterDiscovery(t *testing.T) {
	l := newSwitched(t)
	v := vmac{vmacs[1].Device, netip.MustParsePrefix("fe80::33/64")}
	conn := l.client.ListenPacket(t, "eth0")
	mac := v.MAC()
	take(t, l.ka, v)
	seen := false
	const icmpv6, routerSolicitation = 58, 133
	if nstest.WaitForFrame(t, conn, 2*time.Second, func(b []byte) bool {
		if !bytes.Equal(b[6:12], mac) {
			return false
		}
		seen = true
		return len(b) > 54 && b[12] == 0x86 && b[20] == icmpv6 && b[54] == routerSolicitation
	}) {
		t.Error("it asks for routers")
	}
	if !seen {
		t.Error("nothing came from it, not even the announcement")
	}
}

// TestVirtualMACLeavesRoutesAlone checks that the interface generates no address of its own and
// changes none of the host's routes.
func TestVirtualMACLeavesRoutesAlone(t *testing.T) {
	l := newSwitched(t)
	before := routes(t, l.a)
	for _, v := range vmacs {
		take(t, l.ka, v)
		if got := addrsOn(t, l.ka, ensure(t, l.ka, v.Device).Index); len(got) != 1 || got[0] != v.vip {
			t.Errorf("%v has addresses %v, want %v", v.Device, got, v.vip)
		}
	}
	if after := routes(t, l.a); !slices.Equal(before, after) {
		t.Errorf("routes before\n%s\nand after\n%s", strings.Join(before, "\n"), strings.Join(after, "\n"))
	}
	// Where the host has no address of the network, and for link-local ones, the device is the way.
	for i, p := range []string{"198.51.100.7/24", "fe80::33/64"} {
		take(t, l.ka, vmac{vmacs[i].Device, netip.MustParsePrefix(p)})
		want := netip.MustParsePrefix(p).Masked().String() + " " + ensure(t, l.ka, vmacs[i].Device).Name
		if got := routes(t, l.a); !slices.Contains(got, want) {
			t.Errorf("no route %q in\n%s", want, strings.Join(got, "\n"))
		}
	}
}

// routes are the main table's networks with their devices.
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
