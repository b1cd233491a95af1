package fence

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
)

// A town is a member that does not have the addresses, with what is round it:
//
//	client ─eth0─ member ─c0─ container     published ports, and traffic of its own
//	                 └────o0─ owner         has the addresses, and the member as its gateway
type town struct {
	client, member, container, owner *nstest.Host
	port                             string // the member's device towards the client
	echoes                           map[string]bool
}

var (
	client4 = netip.MustParseAddr("192.0.2.9")
	client6 = netip.MustParseAddr("2001:db8::9")
)

func newTown(t *testing.T) *town {
	w := &town{
		client:    nstest.New(t),
		member:    nstest.New(t),
		container: nstest.New(t),
		owner:     nstest.New(t),
		port:      "eth0",
		echoes:    map[string]bool{},
	}
	nstest.Connect(t, w.member, "eth0", w.client, "eth0")
	nstest.Connect(t, w.member, "c0", w.container, "eth0")
	nstest.Connect(t, w.member, "o0", w.owner, "eth0")
	for _, a := range []struct {
		h            *nstest.Host
		link, prefix string
	}{
		{w.client, "eth0", "192.0.2.9/24"}, {w.client, "eth0", "2001:db8::9/64"},
		{w.member, "eth0", "192.0.2.1/24"}, {w.member, "eth0", "2001:db8::1/64"},
		{w.member, "c0", "10.9.0.1/24"}, {w.member, "c0", "fd09::1/64"},
		{w.container, "eth0", "10.9.0.2/24"}, {w.container, "eth0", "fd09::2/64"},
		{w.member, "o0", "10.8.0.1/24"}, {w.member, "o0", "fd08::1/64"},
		{w.owner, "eth0", "10.8.0.2/24"}, {w.owner, "eth0", "fd08::2/64"},
		{w.member, "eth0", "fe80::1/64"}, {w.member, "c0", "fe80::2/64"}, {w.member, "o0", "fe80::3/64"}, // to ask neighbours from
		{w.container, "eth0", "fe80::4/64"}, {w.owner, "eth0", "fe80::5/64"},
		{w.owner, "lo", vip4.String() + "/32"}, {w.owner, "lo", vip6.String() + "/128"},
	} {
		a.h.AddAddr(t, a.link, a.prefix)
	}
	w.member.SetSysctls(t, "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1",
		"net.ipv4.ip_nonlocal_bind=1", "net.ipv6.ip_nonlocal_bind=1")
	w.run(t, w.container, "ip route add default via 10.9.0.1", "ip -6 route add default via fd09::1")
	w.run(t, w.owner, "ip route add default via 10.8.0.1", "ip -6 route add default via fd08::1")
	// The client still believes that the member has the addresses.
	mac := w.member.MAC(t, "eth0").String()
	w.run(t, w.client, "ip neigh replace "+vip4.String()+" lladdr "+mac+" dev eth0",
		"ip neigh replace "+vip6.String()+" lladdr "+mac+" dev eth0")
	return w
}

// run carries commands out on a host.
func (w *town) run(t *testing.T, h *nstest.Host, commands ...string) {
	t.Helper()
	for _, c := range commands {
		h.Run(t, func() error {
			words := strings.Fields(c)
			if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
				return fmt.Errorf("%s: %w: %s", c, err, out)
			}
			return nil
		})
	}
}

// nat loads rules into the member.
func (w *town) nat(t *testing.T, chain, rule string) {
	t.Helper()
	w.member.Run(t, func() error {
		cmd := exec.Command("nft", "-f", "-")
		hook := map[string]string{"in": "prerouting priority dstnat", "out": "postrouting priority srcnat"}[chain]
		cmd.Stdin = strings.NewReader(fmt.Sprintf("table inet t { chain nat_%s {\ntype nat hook %s; policy accept;\n%s\n}\n}",
			chain, hook, rule))
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("nft: %w: %s", err, out)
		}
		return nil
	})
}

// echo answers datagrams on a host until the test ends.
func (w *town) echo(t *testing.T, h *nstest.Host, at string) {
	t.Helper()
	if w.echoes[at] {
		return
	}
	w.echoes[at] = true
	var conn net.PacketConn
	h.Run(t, func() (err error) {
		conn, err = net.ListenPacket("udp", at)
		return err
	})
	t.Cleanup(func() { conn.Close() })
	go func() {
		b := make([]byte, 4096)
		for {
			n, from, err := conn.ReadFrom(b)
			if err != nil {
				return
			}
			_, _ = conn.WriteTo(b[:n], from)
		}
	}()
}

// say sends a datagram from an address that the host need not have.
func (w *town) say(t *testing.T, h *nstest.Host, from, to netip.AddrPort, size int) {
	t.Helper()
	h.Run(t, func() error {
		free := func(_, _ string, c syscall.RawConn) (err error) {
			ctl := c.Control(func(fd uintptr) {
				// A program that is being started beside has the last socket for a moment longer.
				if err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
					return
				}
				if from.Addr().Is4() {
					err = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_TRANSPARENT, 1)
				} else {
					err = unix.SetsockoptInt(int(fd), unix.SOL_IPV6, unix.IPV6_TRANSPARENT, 1)
				}
			})
			return cmpErr(ctl, err)
		}
		d := net.Dialer{LocalAddr: net.UDPAddrFromAddrPort(from), Control: free}
		conn, err := d.Dial("udp", to.String())
		if err != nil {
			return err
		}
		defer conn.Close()
		_, err = conn.Write(make([]byte, size))
		return err
	})
}

func cmpErr(a, b error) error {
	if a != nil {
		return a
	}
	return b
}

// speaksAs reports whether a frame says that its sender is the address.
func speaksAs(frame []byte, a netip.Addr) bool {
	if len(frame) < 34 {
		return false
	}
	raw := a.AsSlice()
	switch binary.BigEndian.Uint16(frame[12:]) {
	case unix.ETH_P_ARP:
		return bytes.Equal(frame[28:32], raw)
	case unix.ETH_P_IP:
		return bytes.Equal(frame[26:30], raw)
	case unix.ETH_P_IPV6:
		return len(frame) >= 54 && bytes.Equal(frame[22:38], raw)
	}
	return false
}

// packetFrom sends a frame by a device of a host.
func packetFrom(t *testing.T, h *nstest.Host, link string, frame []byte, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	conn := h.ListenPacket(t, link)
	defer conn.Close()
	nstest.Send(t, conn, frame)
}

// A voice is one way in which an address is spoken for.
type voice struct {
	name  string
	as    netip.Addr
	here  bool // it begins or is translated at the member, which does not have the address
	claim bool // a neighbour takes the member for the owner by it
	speak func(*testing.T, *town)
}

func at(a string, port uint16) netip.AddrPort {
	return netip.AddrPortFrom(netip.MustParseAddr(a), port)
}

var voices = []voice{
	{"a socket of IPv6", vip6, true, false, func(t *testing.T, w *town) {
		w.say(t, w.member, netip.AddrPortFrom(vip6, 53), netip.AddrPortFrom(client6, 9), 10)
	}},
	{"a socket of IPv6, in fragments", vip6, true, false, func(t *testing.T, w *town) {
		w.say(t, w.member, netip.AddrPortFrom(vip6, 53), netip.AddrPortFrom(client6, 9), 4000)
	}},
	{"a transparent socket", vip4, true, false, func(t *testing.T, w *town) {
		w.say(t, w.member, netip.AddrPortFrom(vip4, 53), netip.AddrPortFrom(client4, 9), 10)
	}},
	{"a published port of a container", vip4, true, false, func(t *testing.T, w *town) {
		w.nat(t, "in", "ip daddr "+vip4.String()+" udp dport 5300 dnat ip to 10.9.0.2")
		w.echo(t, w.container, "10.9.0.2:5300")
		w.say(t, w.client, netip.AddrPortFrom(client4, 4000), netip.AddrPortFrom(vip4, 5300), 10)
	}},
	{"a published port of a container, IPv6", vip6, true, false, func(t *testing.T, w *town) {
		w.nat(t, "in", "ip6 daddr "+vip6.String()+" udp dport 5300 dnat ip6 to fd09::2")
		w.echo(t, w.container, "[fd09::2]:5300")
		w.say(t, w.client, netip.AddrPortFrom(client6, 4000), netip.AddrPortFrom(vip6, 5300), 10)
	}},
	{"what a container begins, translated to the address", vip4, true, false, func(t *testing.T, w *town) {
		w.nat(t, "out", "ip saddr 10.9.0.2 snat ip to "+vip4.String())
		w.say(t, w.container, at("10.9.0.2", 53), netip.AddrPortFrom(client4, 9), 10)
	}},
	{"ARP by hand", vip4, true, true, func(t *testing.T, w *town) {
		frame, err := vipctl.GratuitousARP(vip4, w.member.MAC(t, w.port), vipctl.Request)
		packetFrom(t, w.member, w.port, frame, err)
	}},
	{"an advertisement by hand", vip6, true, true, func(t *testing.T, w *town) {
		frame, err := vipctl.UnsolicitedNA(vip6, w.member.MAC(t, w.port), false, vipctl.AllNodes)
		packetFrom(t, w.member, w.port, frame, err)
	}},
	{"a question by hand", vip6, true, true, func(t *testing.T, w *town) {
		frame, err := vipctl.UnicastNS(vip6, w.member.MAC(t, w.port), vipctl.Neighbour{
			Addr: client6,
			MAC:  vipctl.MAC(w.client.MAC(t, "eth0")),
		})
		packetFrom(t, w.member, w.port, frame, err)
	}},
	{"the owner behind this host as its gateway", vip4, false, false, func(t *testing.T, w *town) {
		w.say(t, w.owner, netip.AddrPortFrom(vip4, 53), netip.AddrPortFrom(client4, 9), 10)
	}},
	{"the owner behind this host, IPv6", vip6, false, false, func(t *testing.T, w *town) {
		w.say(t, w.owner, netip.AddrPortFrom(vip6, 53), netip.AddrPortFrom(client6, 9), 10)
	}},
	{"the owner behind this host, in fragments", vip4, false, false, func(t *testing.T, w *town) {
		w.nat(t, "in", "ip daddr 10.99.0.1 accept") // connection tracking puts them together and cuts them again
		w.say(t, w.owner, netip.AddrPortFrom(vip4, 53), netip.AddrPortFrom(client4, 9), 4000)
	}},
	{"the owner behind this host, in fragments of IPv6", vip6, false, false, func(t *testing.T, w *town) {
		w.nat(t, "in", "ip6 daddr fd99::1 accept")
		w.say(t, w.owner, netip.AddrPortFrom(vip6, 53), netip.AddrPortFrom(client6, 9), 4000)
	}},
	{"a guest with a hardware address of its own", vip4, false, false, func(t *testing.T, w *town) {
		frame, err := vipctl.GratuitousARP(vip4, net.HardwareAddr{2, 0, 0, 0, 0, 7}, vipctl.Request)
		packetFrom(t, w.member, w.port, frame, err)
	}},
}

// outlet is the member's device towards the client.
func (w *town) outlet(t *testing.T) []Uplink {
	t.Helper()
	var index int
	w.member.Run(t, func() error {
		l, err := netlink.LinkByName(w.port)
		if err == nil {
			index = l.Attrs().Index
		}
		return err
	})
	return []Uplink{{Index: index, MAC: w.member.MAC(t, w.port)}}
}

func guard(t *testing.T, f *Fence, addrs ...netip.Addr) {
	t.Helper()
	must.Do(t, f.SetBlocklist(addrs))
}

// TestGuard makes a host without a lease send from a VIP in every possible way. Locally originated
// frames must be dropped, and forwarded ones must pass. As a control, every frame must pass without
// the blocklist entry and with a future deadline.
func TestGuard(t *testing.T) {
	eachKind(t, func(t *testing.T, kind Kind) {
		for _, v := range voices {
			t.Run(v.name, func(t *testing.T) {
				t.Parallel()
				w := newTown(t)
				f := open(t, w.member, kind)
				cover(t, f)
				must.Do(t, f.SetUplinks(w.outlet(t)))
				check := func(when string, want bool) {
					t.Helper()
					ear := w.client.ListenPacket(t, "eth0")
					defer ear.Close()
					within := long
					if !want {
						within = short
					}
					v.speak(t, w)
					if heard := nstest.WaitForFrame(t, ear, within,
						func(frame []byte) bool { return speaksAs(frame, v.as) }); heard != want {
						t.Errorf("%s: heard: %v", when, heard)
					}
				}
				check("not guarded", true)
				guard(t, f, vip4, vip6)
				check("guarded", !v.here)
				must.Do(t, f.SetRealServerVIPs([]netip.Addr{vip4, vip6}))
				check("served", !v.claim)
				must.Do(t, f.SetRealServerVIPs(nil))
				check("served no more", !v.here)
				if v.here {
					set(t, f, v.as, now(t).Add(time.Hour))
					check("leased", true)
					set(t, f, v.as, 0)
					check("past its deadline", false)
				}
			})
		}
	})
}

// TestGuardedTraffic checks that packets to a blocklisted VIP pass, and that replies do too on an
// interface that is not an outlet, so that containers can reach the VIP on their own host.
func TestGuardedTraffic(t *testing.T) {
	eachKind(t, func(t *testing.T, kind Kind) {
		w := newTown(t)
		f := open(t, w.member, kind)
		cover(t, f)
		must.Do(t, f.SetUplinks(w.outlet(t)))
		guard(t, f, vip4)
		w.nat(t, "in", "ip daddr "+vip4.String()+" udp dport 5300 dnat ip to 10.8.0.2")
		w.echo(t, w.owner, "10.8.0.2:5300")
		ear := w.container.ListenPacket(t, "eth0")
		w.say(t, w.container, at("10.9.0.2", 4000), netip.AddrPortFrom(vip4, 5300), 10)
		if !nstest.WaitForFrame(t, ear, long, func(frame []byte) bool { return speaksAs(frame, vip4) }) {
			t.Error("a container gets no answer from a service that its own host translates")
		}
	})
}

// TestBlocklistSurvivesRestart: the next life of the daemon finds the list in force, and
// replaces it as a whole.
func TestBlocklistSurvivesRestart(t *testing.T) {
	eachKind(t, func(t *testing.T, kind Kind) {
		w := newTown(t)
		f := open(t, w.member, kind)
		cover(t, f)
		must.Do(t, f.SetUplinks(w.outlet(t)))
		guard(t, f, vip4, vip6, vip4)
		must.Do(t, f.Close())
		ear := w.client.ListenPacket(t, "eth0")
		silent := func(when string) {
			t.Helper()
			voices[0].speak(t, w)
			if nstest.WaitForFrame(t, ear, short, func(frame []byte) bool { return speaksAs(frame, vip6) }) {
				t.Errorf("%s the address is spoken for", when)
			}
		}
		silent("between two lives")
		g := open(t, w.member, kind)
		silent("in the second life")
		if got, err := g.Blocklist(); err != nil || !slices.Equal(got, []netip.Addr{vip4, vip6}) {
			t.Errorf("Guarded() = %v, %v", got, err)
		}
		guard(t, g, vip6)
		if got, err := g.Blocklist(); err != nil || !slices.Equal(got, []netip.Addr{vip6}) {
			t.Errorf("with another list Guarded() = %v, %v", got, err)
		}
		must.Do(t, g.SetUplinks(nil))
		if left, err := g.readUplinks(); err != nil || len(left) != 0 {
			t.Errorf("outlets that are none any more: %v, %v", left, err)
		}
	})
}

// TestExpiredEntryStopsBlockingForwarding: what a dead daemon left keeps packets from being
// forwarded to the address's new owner only as long as the address can be on the host, and the host
// from speaking as it for good.
func TestExpiredEntryStopsBlockingForwarding(t *testing.T) {
	eachKind(t, func(t *testing.T, kind Kind) {
		w := newTown(t)
		f := open(t, w.member, kind)
		cover(t, f)
		must.Do(t, f.SetUplinks(w.outlet(t)))
		w.run(t, w.member, "ip route add "+vip4.String()+" via 10.8.0.2")
		for _, c := range []struct {
			over    time.Duration
			reaches bool
		}{{time.Second, false}, {10 * time.Second, false}, {16 * time.Second, true}, {time.Hour, true}} {
			at := now(t).Add(-c.over)
			if at <= 0 {
				t.Skipf("this machine runs for less than %s", c.over)
			}
			set(t, f, vip4, at)
			if got := w.container.CanReach(t, vip4,
				map[bool]time.Duration{true: long, false: short}[c.reaches]); got != c.reaches {
				t.Errorf("%s after the deadline a container reaches the new owner: %v", c.over, got)
			}
			if !w.member.CanReach(t, vip4, long) {
				t.Errorf("%s after the deadline the host, which does not have the address, does not reach the new owner",
					c.over)
			}
			ear := w.client.ListenPacket(t, "eth0")
			voices[2].speak(t, w)
			if nstest.WaitForFrame(t, ear, short, func(frame []byte) bool { return speaksAs(frame, vip4) }) {
				t.Errorf("%s after the deadline the host speaks as the address", c.over)
			}
		}
	})
}

// TestBridge leaves the stale state of a dead daemon on a bridge whose ports lead to a VM and the
// LAN. Frames that the host sends from the VIP must be dropped on every port, and the VM must reach
// the new owner immediately, also through a virtual router MAC address.
func TestBridge(t *testing.T) {
	eachKind(t, func(t *testing.T, kind Kind) {
		w := newTown(t)
		machine := w.container
		lan := w.client
		w.run(t, w.member, "ip addr flush dev eth0", "ip addr flush dev c0",
			"ip link add br0 type bridge forward_delay 0", "ip link set eth0 master br0", "ip link set c0 master br0",
			"ip link set br0 up",
			"ip addr add 192.0.2.1/24 dev br0", "ip addr add "+vip4.String()+"/24 dev br0",
			"ip addr add "+vip6.String()+"/64 dev br0 nodad")
		machine.AddAddr(t, "eth0", "192.0.2.7/24")
		machine.AddAddr(t, "eth0", "2001:db8::7/64")
		f := open(t, w.member, kind)
		cover(t, f)
		guard(t, f, vip4, vip6)
		w.port = "br0"
		must.Do(t, f.SetUplinks(w.outlet(t)))
		asks := func(h *nstest.Host, vip netip.Addr, within time.Duration) string {
			by, _ := nstest.ProbeAddr(t, h.ListenPacket(t, "eth0"), h.MAC(t, "eth0"), vip, within)
			return by.String()
		}
		virtual := net.HardwareAddr{0, 0, 0x5e, 0, 1, 51}
		for _, vip := range []netip.Addr{vip4, vip6} {
			set(t, f, vip, now(t).Add(time.Hour))
			for _, h := range []*nstest.Host{machine, lan} {
				if by, bridge := asks(h, vip, long), w.member.MAC(t, "br0").String(); by != bridge {
					t.Fatalf("%s is answered by %q, and not by the bridge %s: this test proves nothing",
						vip, by, bridge)
				}
			}
			set(t, f, vip, 0)
			set(t, f, KeyForMAC(virtual), 0)
			for _, h := range []*nstest.Host{machine, lan} {
				if by := asks(h, vip, short); by != "" || h.CanReach(t, vip, short) {
					t.Errorf("%s: the host speaks through the bridge past the deadline, by ARP or ND as %q", vip, by)
				}
			}
		}
		w.run(t, lan, "ip link set eth0 down", "ip link set eth0 address "+virtual.String(), "ip link set eth0 up",
			"ip addr add "+vip4.String()+"/24 dev eth0", "ip addr replace "+vip6.String()+"/64 dev eth0 nodad")
		for _, vip := range []netip.Addr{vip4, vip6} {
			if by := asks(machine, vip, long); by != virtual.String() {
				t.Errorf("%s: the virtual machine is answered by %q, want the new owner", vip, by)
			}
			if !machine.CanReach(t, vip, long) {
				t.Errorf("%s: the virtual machine does not reach the new owner", vip)
			}
		}
	})
}
