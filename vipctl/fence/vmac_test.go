package fence

import (
	"bytes"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/mdlayher/packet"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/lan"
	"github.com/quorate/quorate/vipctl/vmac"
	"github.com/quorate/quorate/vrrpcompat"
)

// A vmacLink is a virtual MAC interface that is up and holds a VIP.
type vmacLink struct {
	vmac.Device
	vip  netip.Addr
	link string
}

// newVMACHosts returns a host that holds both VIPs on virtual MAC interfaces, and a client on its
// LAN. It calls prepare with the holder before creating those interfaces.
func newVMACHosts(
	t *testing.T, prepare func(*nstest.Host),
) (holder, client *nstest.Host, k *kernel.Kernel, vmacs []vmacLink) {
	t.Helper()
	holder = nstest.New(t)
	client = nstest.New(t)
	nstest.Connect(t, holder, "eth0", client, "eth0")
	for i, h := range []*nstest.Host{holder, client} {
		h.AddAddr(t, "eth0", []string{"192.0.2.1/24", "192.0.2.9/24"}[i])
		h.AddAddr(t, "eth0", []string{"2001:db8::1/64", "2001:db8::9/64"}[i])
		h.AddAddr(t, "eth0", []string{"fe80::1/64", "fe80::9/64"}[i])
	}
	prepare(holder)
	holder.Run(t, func() (err error) {
		k, err = kernel.Open()
		return err
	})
	t.Cleanup(func() { k.Close() })
	devices := vmac.Of(k)
	for _, v := range []vmacLink{
		{Device: vmac.Device{Tag: "abc123", Parent: "eth0", Family: vrrpcompat.IPv4, VRID: 51}, vip: vip4},
		{Device: vmac.Device{Tag: "abc123", Parent: "eth0", Family: vrrpcompat.IPv6, VRID: 51}, vip: vip6},
	} {
		l := must.Get(devices.Ensure(v.Device))(t)
		v.link = l.Name
		bits := 24
		if v.vip.Is6() {
			bits = 64
		}
		addr := vipctl.Address{Link: l.Name, Prefix: netip.PrefixFrom(v.vip, bits)}
		must.Do(t, devices.SetUp(v.Device))
		must.Do(t, k.AddAddresses([]vipctl.Address{addr}, time.Hour))
		vmacs = append(vmacs, v)
	}
	holder.WaitForIPv6(t)
	return holder, client, k, vmacs
}

// TestVirtualMAC checks that the fence on either the virtual MAC interface or its parent is enough
// to block ARP and Neighbor Discovery, connections, announcements and VRRP advertisements.
func TestVirtualMAC(t *testing.T) {
	for _, where := range []string{"on both", "on the parent", "on the virtual MAC interface"} {
		t.Run(where, func(t *testing.T) {
			forEachKind(t, func(t *testing.T, kind AttachMode) {
				var f *Fence
				holder, client, k, vmacs := newVMACHosts(t, func(h *nstest.Host) {
					f = openFence(t, h, kind)
					if where == "on the parent" {
						attachAll(t, f)
					}
				})
				if where != "on the parent" {
					attachAll(t, f)
				}
				if where == "on the virtual MAC interface" {
					eth0 := deviceNamed(t, holder, "eth0")
					holder.Run(t, func() error { return f.detachDevice(eth0) })
				}
				want := map[string][]string{
					"on both":                      {"eth0", "lo", vmacs[0].link, vmacs[1].link},
					"on the parent":                {"eth0", "lo"},
					"on the virtual MAC interface": {"lo", vmacs[0].link, vmacs[1].link},
				}[where]
				if got, err := f.Attached(); err != nil || !equalSorted(got, want) {
					t.Fatalf("Attached() = %v, %v, want %v", got, err, want)
				}
				conn := client.ListenPacket(t, "eth0")
				mac := client.MAC(t, "eth0")
				for _, v := range vmacs {
					out := holder.ListenPacket(t, v.link)
					check := func(when string, want bool) {
						t.Helper()
						timeout := timeoutFor(want)
						from, got := nstest.ProbeAddr(t, conn, mac, v.vip, timeout)
						if got != want || got && !slices.Equal(from, v.MAC()) {
							t.Errorf("%s: host replies to ARP or ND for %s = %t (from %q), want %t (only from %s)",
								when, v.vip, got, from, want, v.MAC())
						}
						if got := client.CanReach(t, v.vip, timeout); got != want {
							t.Errorf("%s: %s is reachable over TCP = %t, want %t", when, v.vip, got, want)
						}
						if err := lan.Of(k).Announce(v.link, []netip.Addr{v.vip}); want && err != nil {
							t.Errorf("%s: Announce(%s) = %v, want nil", when, v.vip, err)
						}
						nstest.Send(t, out, advertFrame(t, v, 254))
						if got := nstest.WaitForFrame(t, conn, timeout, isAdvert); got != want {
							t.Errorf("%s: a VRRP advertisement for %s leaves = %t, want %t", when, v.vip, got, want)
						}
						if !want {
							checkNoFramesFrom(t, conn, v)
						}
					}
					check("without a deadline", true)
					setDeadline(t, f, v.vip, now(t).Add(time.Hour))
					check("before the deadline", true)
					setDeadline(t, f, v.vip, 0)
					check("with the fence closed", false)
					if drops, err := f.Drops(); err != nil || drops[v.vip] == 0 {
						t.Errorf("after probing a closed fence, Drops()[%s] = %d, %v; want at least 1",
							v.vip, drops[v.vip], err)
					}
					must.Do(t, f.Delete([]netip.Addr{v.vip}))
				}
			})
		})
	}
}

// checkNoFramesFrom fails the test if conn receives a frame from v's MAC address. It ignores
// Multicast Listener Reports, which the kernel may repeat at any time.
func checkNoFramesFrom(t *testing.T, conn *packet.Conn, v vmacLink) {
	t.Helper()
	var frame []byte
	if nstest.WaitForFrame(t, conn, short, func(b []byte) bool {
		isReport := bytes.Equal(b[12:14], etherTypeIPv6) && b[ethernetHeaderLen+6] == protoHopByHop
		frame = b
		return bytes.Equal(b[6:12], v.MAC()) && !isReport
	}) {
		t.Errorf("with the fence closed for %s, got a frame from its virtual MAC address, want none: %x", v.vip, frame)
	}
}

// advertFrame returns a VRRP advertisement for v's VIP, from its virtual MAC address.
func advertFrame(t *testing.T, v vmacLink, priority vrrpcompat.Priority) []byte {
	t.Helper()
	from := netip.MustParseAddr("192.0.2.1")
	if v.Family == vrrpcompat.IPv6 {
		from = netip.MustParseAddr("fe80::1")
	}
	a := vrrpcompat.Advert{
		Version:   vrrpcompat.V3,
		VRID:      v.VRID,
		Priority:  priority,
		Interval:  100,
		Addresses: []netip.Addr{v.vip},
	}
	message := must.Get(a.AppendTo(nil, from, v.Family.Group(), vrrpcompat.ChecksumPseudoHeader))(t)
	if v.Family == vrrpcompat.IPv4 {
		h := []byte{0x45, 0xc0, 0, byte(20 + len(message)), 0, 0, 0, 0, 255, vrrpcompat.Protocol, 0, 0}
		h = slices.Concat(h, from.AsSlice(), v.Family.Group().AsSlice())
		s := onesComplementSum(h)
		h[10] = byte(^s >> 8)
		h[11] = byte(^s)
		return slices.Concat([]byte{1, 0, 0x5e, 0, 0, 0x12}, v.MAC(), []byte{8, 0}, h, message)
	}
	h := []byte{0x6c, 0, 0, 0, 0, byte(len(message)), vrrpcompat.Protocol, 255}
	h = slices.Concat(h, from.AsSlice(), v.Family.Group().AsSlice())
	return slices.Concat([]byte{0x33, 0x33, 0, 0, 0, 0x12}, v.MAC(), []byte{0x86, 0xdd}, h, message)
}

func isAdvert(b []byte) bool {
	return len(b) > 34 && (b[12] == 8 && b[14+9] == vrrpcompat.Protocol ||
		b[12] == 0x86 && b[14+6] == vrrpcompat.Protocol)
}

// TestFencedVirtualMAC checks that after the deadline of a virtual MAC address, no frame other than
// a VRRP advertisement leaves from it, and that other MAC addresses are unaffected.
func TestFencedVirtualMAC(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		var f *Fence
		holder, client, _, vmacs := newVMACHosts(t, func(h *nstest.Host) { f = openFence(t, h, kind) })
		attachAll(t, f)
		conn := client.ListenPacket(t, "eth0")
		for i, v := range vmacs {
			key := PseudoAddrForMAC(v.MAC())
			out := holder.ListenPacket(t, v.link)
			parent := holder.ListenPacket(t, "eth0")
			leaves := func(sender *packet.Conn, frame []byte, timeout time.Duration) bool {
				t.Helper()
				discardFrames(t, conn)
				nstest.Send(t, sender, frame)
				return nstest.WaitForFrame(t, conn, timeout, func(b []byte) bool {
					return bytes.Equal(b[:len(frame)], frame)
				})
			}
			// An LLDP-like frame, and an IPv6 packet from the unspecified address, like the
			// kernel's multicast reports.
			var frames [][]byte
			for _, rest := range [][]byte{
				slices.Concat([]byte{0x88, 0xcc}, make([]byte, 60)),
				slices.Concat([]byte{0x86, 0xdd, 0x60, 0, 0, 0, 0, 20, 0, 1}, make([]byte, 16),
					[]byte{0xff, 2, 15: 0x16}, make([]byte, 20)),
			} {
				frames = append(frames, slices.Concat([]byte{0x33, 0x33, 0, 0, 0, 0x16}, v.MAC(), rest))
			}
			for _, c := range []struct {
				when string
				do   func()
				want bool
			}{
				{"without a deadline", func() {}, true},
				{"before the deadline", func() { setDeadline(t, f, key, now(t).Add(time.Hour)) }, true},
				{"long after the deadline", func() {
					setDeadline(t, f, key, max(now(t).Add(-2*InboundDropPeriod), 1))
				}, false},
				{"with the fence closed", func() { setDeadline(t, f, key, 0) }, false},
				{"after Delete", func() {
					if drops, err := f.Drops(); err != nil || drops[key] == 0 {
						t.Errorf("after sending from a blocked MAC, Drops()[%s] = %d, %v; want at least 1",
							key, drops[key], err)
					}
					if entries, err := f.Deadlines(); err != nil || len(entries) != 1 || entries[key] != 0 {
						t.Errorf("with the fence closed, Entries() = %v, %v; want only %s: 0", entries, err, key)
					}
					if err := f.Delete([]netip.Addr{key}); err != nil {
						t.Errorf("Delete(%s) = %v, want nil", key, err)
					}
				}, true},
			} {
				c.do()
				timeout := timeoutFor(c.want)
				for n, frame := range frames {
					for _, sender := range []*packet.Conn{out, parent} {
						if got := leaves(sender, frame, timeout); got != c.want {
							t.Errorf("%s: test frame %d from virtual MAC %v leaves = %t, want %t",
								c.when, n, v.MAC(), got, c.want)
						}
					}
				}
				if !leaves(out, advertFrame(t, v, 0), long) {
					t.Errorf("%s: a priority 0 VRRP advertisement from %v was dropped, want it sent", c.when, v.MAC())
				}
				other := slices.Clone(frames[0])
				copy(other[6:], vmacs[1-i].MAC())
				if !leaves(out, other, long) {
					t.Errorf("%s for %v: a frame from the unrelated virtual MAC %v was dropped, want it sent",
						c.when, v.MAC(), vmacs[1-i].MAC())
				}
			}
		}
	})
}

func TestOfMAC(t *testing.T) {
	for mac, want := range map[string]string{
		"00:00:5e:00:01:33": "100::5e00:133",
		"00:00:5e:00:02:ff": "100::5e00:2ff",
		"00:00:5e:00:03:01": "invalid IP",
		"00:00:5f:00:01:01": "invalid IP",
		"02:00:5e:00:01:01": "invalid IP",
		"":                  "invalid IP",
	} {
		hw, err := net.ParseMAC(mac)
		if err != nil && mac != "" {
			t.Fatal(err)
		}
		if got := PseudoAddrForMAC(hw).String(); got != want {
			t.Errorf("PseudoAddrForMAC(%s) = %s, want %s", mac, got, want)
		}
	}
}

// TestMulticastQueriesAfterDeadline checks that the fence drops the kernel's own replies to
// multicast queries from the MAC address of an interface that a dead daemon left up.
func TestMulticastQueriesAfterDeadline(t *testing.T) {
	var f *Fence
	_, client, _, vmacs := newVMACHosts(t, func(h *nstest.Host) { f = openFence(t, h, 0) })
	attachAll(t, f)
	v := vmacs[1]
	conn := client.ListenPacket(t, "eth0")
	query := mldQuery(client.MAC(t, "eth0"))
	getsReport := func(timeout time.Duration) bool {
		discardFrames(t, conn)
		nstest.Send(t, conn, query)
		return nstest.WaitForFrame(t, conn, timeout, func(b []byte) bool { return bytes.Equal(b[6:12], v.MAC()) })
	}
	if !getsReport(long) {
		t.Fatal("control: no reply to an MLD query from the virtual MAC address without a deadline, want one")
	}
	setDeadline(t, f, v.vip, 0)
	setDeadline(t, f, PseudoAddrForMAC(v.MAC()), 0)
	if getsReport(time.Second) {
		t.Error("got a reply to an MLD query from a blocked virtual MAC address, want none")
	}
}

// mldQuery returns an MLDv2 general query that asks for an immediate reply (RFC 3810, section 5.1).
func mldQuery(mac net.HardwareAddr) []byte {
	from := netip.MustParseAddr("fe80::9")
	to := netip.MustParseAddr("ff02::1")
	body := make([]byte, 28)
	body[0] = 130 // type: Multicast Listener Query
	body[5] = 1   // maximum response delay: 1 ms
	pseudo := slices.Concat(from.AsSlice(), to.AsSlice(), []byte{0, 0, 0, byte(len(body)), 0, 0, 0, 58}, body)
	s := ^onesComplementSum(pseudo)
	body[2] = byte(s >> 8)
	body[3] = byte(s)
	ip := slices.Concat([]byte{0x60, 0, 0, 0, 0, byte(len(body) + 8), 0, 1}, from.AsSlice(), to.AsSlice(),
		[]byte{58, 0, 5, 2, 0, 0, 1, 0}, body) // hop by hop: router alert
	return slices.Concat([]byte{0x33, 0x33, 0, 0, 0, 1}, mac, []byte{0x86, 0xdd}, ip)
}

// TestRouterWithVirtualMAC checks that a host that keeps routing after its daemon has died does not
// send routed packets from the virtual MAC address, which would attract the switches' traffic. This
// must hold even if the daemon died before calling SetUplinks for the interface.
func TestRouterWithVirtualMAC(t *testing.T) {
	var f *Fence
	holder, client, _, vmacs := newVMACHosts(t, func(h *nstest.Host) { f = openFence(t, h, 0) })
	attachAll(t, f)
	v := vmacs[0]
	guest := nstest.New(t)
	must.Do(t, f.Attach(v.link))
	nstest.Connect(t, holder, "g0", guest, "eth0")
	holder.AddAddr(t, "g0", "10.9.0.1/24")
	guest.AddAddr(t, "eth0", "10.9.0.2/24")
	holder.SetSysctls(t, "net.ipv4.ip_forward=1")
	runCommands(t, holder, "ip route add 10.7.0.0/24 via 192.0.2.9 dev "+v.link+" onlink")
	runCommands(t, guest, "ip route add default via 10.9.0.1")
	capture := client.ListenPacket(t, "eth0")
	for _, c := range []struct {
		until election.Instant
		want  bool
	}{{now(t).Add(time.Hour), true}, {0, false}} {
		setDeadline(t, f, PseudoAddrForMAC(v.MAC()), c.until)
		timeout := timeoutFor(c.want)
		sendUDP(t, guest, addrPort("10.9.0.2", 53), addrPort("10.7.0.1", 9), 10)
		isRouted := func(b []byte) bool { return bytes.Equal(b[6:12], v.MAC()) && bytes.Equal(b[12:14], etherTypeIPv4) }
		if got := nstest.WaitForFrame(t, capture, timeout, isRouted); got != c.want {
			t.Errorf("with the deadline %v, a routed packet leaves from the virtual MAC address = %t, want %t",
				c.until, got, c.want)
		}
	}
}
