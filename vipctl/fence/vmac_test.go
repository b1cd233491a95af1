package fence

import (
	"bytes"
	"encoding/binary"
	"errors"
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

// raised is a virtual MAC of one family that is up with its address.
type raised struct {
	vmac.Device
	vip  netip.Addr
	link string
}

// withVirtualMACs makes a host that holds both addresses on virtual MACs, and a neighbour.
func withVirtualMACs(
	t *testing.T, between func(*nstest.Host),
) (holder, asker *nstest.Host, k *kernel.Kernel, vmacs []raised) {
	t.Helper()
	holder = nstest.New(t)
	asker = nstest.New(t)
	nstest.Connect(t, holder, "eth0", asker, "eth0")
	for i, h := range []*nstest.Host{holder, asker} {
		h.AddAddr(t, "eth0", []string{"192.0.2.1/24", "192.0.2.9/24"}[i])
		h.AddAddr(t, "eth0", []string{"2001:db8::1/64", "2001:db8::9/64"}[i])
		h.AddAddr(t, "eth0", []string{"fe80::1/64", "fe80::9/64"}[i])
	}
	between(holder)
	holder.Run(t, func() (err error) {
		k, err = kernel.Open()
		return err
	})
	t.Cleanup(func() { k.Close() })
	devices := vmac.Of(k)
	for _, v := range []raised{
		{Device: vmac.Device{Tag: "abc123", Parent: "eth0", Family: vrrpcompat.IPv4, VRID: 51}, vip: vip4},
		{Device: vmac.Device{Tag: "abc123", Parent: "eth0", Family: vrrpcompat.IPv6, VRID: 51}, vip: vip6},
	} {
		l := must.Get(devices.Ensure(v.Device))(t)
		v.link = l.Name
		bits := 24
		if v.vip.Is6() {
			bits = 64
		}
		must.Do(t, errors.Join(devices.Raise(v.Device), k.AddAddresses([]vipctl.Address{
			{Link: l.Name, Prefix: netip.PrefixFrom(v.vip, bits)},
		}, time.Hour)))
		vmacs = append(vmacs, v)
	}
	holder.WaitForIPv6(t)
	return holder, asker, k, vmacs
}

// TestVirtualMAC checks that the fence on either the virtual MAC interface or its parent is enough
// to block ARP and Neighbor Discovery, connections, announcements and VRRP advertisements.
func TestVirtualMAC(t *testing.T) {
	for _, where := range []string{"on both", "on the device below", "on its own device"} {
		t.Run(where, func(t *testing.T) {
			eachKind(t, func(t *testing.T, kind Kind) {
				var f *Fence
				holder, asker, k, vmacs := withVirtualMACs(t, func(h *nstest.Host) {
					f = open(t, h, kind)
					if where == "on the device below" {
						cover(t, f)
					}
				})
				if where != "on the device below" {
					cover(t, f)
				}
				if where == "on its own device" {
					eth0 := deviceNamed(t, holder, "eth0")
					holder.Run(t, func() error { return f.detachDevice(eth0) })
				}
				want := map[string][]string{
					"on both":             {"eth0", "lo", vmacs[0].link, vmacs[1].link},
					"on the device below": {"eth0", "lo"},
					"on its own device":   {"lo", vmacs[0].link, vmacs[1].link},
				}[where]
				if got, err := f.Attached(); err != nil || !equalSorted(got, want) {
					t.Fatalf("Attached() = %v, %v, want %v", got, err, want)
				}
				conn := asker.ListenPacket(t, "eth0")
				mac := asker.MAC(t, "eth0")
				for _, v := range vmacs {
					out := holder.ListenPacket(t, v.link)
					check := func(when string, want bool) {
						t.Helper()
						within := long
						if !want {
							within = short
						}
						if from, got := nstest.ProbeAddr(t, conn, mac, v.vip, within); got != want ||
							got && !slices.Equal(from, v.MAC()) {
							t.Errorf("%s %s: answers by ARP or ND: %v from %v", v.vip, when, got, from)
						}
						if got := asker.CanReach(t, v.vip, within); got != want {
							t.Errorf("%s %s: answers by TCP: %v", v.vip, when, got)
						}
						if err := lan.Of(k).Announce(v.link, []netip.Addr{v.vip}); want && err != nil {
							t.Error(err)
						}
						nstest.Send(t, out, advertFrame(t, v, 254))
						if got := nstest.WaitForFrame(t, conn, within,
							func(b []byte) bool { return isAdvert(b) }); got != want {
							t.Errorf("%s %s: adverts leave: %v", v.vip, when, got)
						}
						if !want {
							var left []byte
							if nstest.WaitForFrame(t, conn, short, func(b []byte) bool {
								const type6, options = 0x86dd, 0 // Multicast Listener Reports: the kernel repeats them when it likes
								report := binary.BigEndian.Uint16(b[12:]) == type6 && b[14+6] == options
								left = b
								return bytes.Equal(b[6:12], v.MAC()) && !report
							}) {
								t.Errorf("%s %s: something left from its hardware address: %x", v.vip, when, left)
							}
						}
					}
					check("without an entry", true)
					set(t, f, v.vip, now(t).Add(time.Hour))
					check("before its deadline", true)
					set(t, f, v.vip, 0)
					check("shut", false)
					if drops, err := f.Drops(); err != nil || drops[v.vip] == 0 {
						t.Errorf("drops of %s = %d, %v", v.vip, drops[v.vip], err)
					}
					must.Do(t, f.Delete([]netip.Addr{v.vip}))
				}
			})
		})
	}
}

func deviceNamed(t *testing.T, h *nstest.Host, name string) device {
	t.Helper()
	for _, d := range devicesOf(t, h) {
		if d.name == name {
			return d
		}
	}
	t.Fatalf("no device %s", name)
	return device{}
}

// advertFrame is an advert that lists the address, by the virtual MAC.
func advertFrame(t *testing.T, v raised, priority vrrpcompat.Priority) []byte {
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
	message := must.Get(a.AppendTo(nil, from, v.Family.Group(), vrrpcompat.PseudoHeader))(t)
	if v.Family == vrrpcompat.IPv4 {
		h := []byte{0x45, 0xc0, 0, byte(20 + len(message)), 0, 0, 0, 0, 255, vrrpcompat.Protocol, 0, 0}
		h = append(append(h, from.AsSlice()...), v.Family.Group().AsSlice()...)
		s := sum(h)
		h[10] = byte(^s >> 8)
		h[11] = byte(^s)
		return slices.Concat([]byte{1, 0, 0x5e, 0, 0, 0x12}, v.MAC(), []byte{8, 0}, h, message)
	}
	h := []byte{0x6c, 0, 0, 0, 0, byte(len(message)), vrrpcompat.Protocol, 255}
	h = append(append(h, from.AsSlice()...), v.Family.Group().AsSlice()...)
	return slices.Concat([]byte{0x33, 0x33, 0, 0, 0, 0x12}, v.MAC(), []byte{0x86, 0xdd}, h, message)
}

func isAdvert(b []byte) bool {
	return len(b) > 34 && (b[12] == 8 && b[14+9] == vrrpcompat.Protocol ||
		b[12] == 0x86 && b[14+6] == vrrpcompat.Protocol)
}

// TestGuardedMAC checks that after the deadline of a virtual MAC address, no frame other than a
// VRRP advertisement leaves from it, and that other MAC addresses are unaffected.
func TestGuardedMAC(t *testing.T) {
	eachKind(t, func(t *testing.T, kind Kind) {
		var f *Fence
		holder, asker, _, vmacs := withVirtualMACs(t, func(h *nstest.Host) { f = open(t, h, kind) })
		cover(t, f)
		conn := asker.ListenPacket(t, "eth0")
		for i, v := range vmacs {
			key := KeyForMAC(v.MAC())
			out := holder.ListenPacket(t, v.link)
			below := holder.ListenPacket(t, "eth0")
			leaves := func(by *packet.Conn, frame []byte, within time.Duration) bool {
				t.Helper()
				nstest.WaitForFrame(t, conn, time.Millisecond, func([]byte) bool { return false })
				nstest.Send(t, by, frame)
				return nstest.WaitForFrame(t, conn, within, func(b []byte) bool {
					return bytes.Equal(b[:len(frame)], frame)
				})
			}
			// An LLDP-like frame, and an IPv6 one from no address as the kernel's multicast reports
			// are.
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
				{"without an entry", func() {}, true},
				{"before its deadline", func() { set(t, f, key, now(t).Add(time.Hour)) }, true},
				{"long past its deadline", func() { set(t, f, key, max(now(t).Add(-2*InboundDropPeriod), 1)) }, false},
				{"shut", func() { set(t, f, key, 0) }, false},
				{"deleted", func() {
					if drops, err := f.Drops(); err != nil || drops[key] == 0 {
						t.Errorf("drops of %s = %d, %v", key, drops[key], err)
					}
					if entries, err := f.Entries(); err != nil || len(entries) != 1 || entries[key] != 0 {
						t.Errorf("entries %v, %v", entries, err)
					}
					if err := f.Delete([]netip.Addr{key}); err != nil {
						t.Error(err)
					}
				}, true},
			} {
				c.do()
				within := long
				if !c.want {
					within = short
				}
				for n, frame := range frames {
					for _, by := range []*packet.Conn{out, below} {
						if got := leaves(by, frame, within); got != c.want {
							t.Errorf("%v %s: frame %d leaves: %v", v.MAC(), c.when, n, got)
						}
					}
				}
				if !leaves(out, advertFrame(t, v, 0), long) {
					t.Errorf("%v %s: a priority 0 advert does not leave", v.MAC(), c.when)
				}
				other := slices.Clone(frames[0])
				copy(other[6:], vmacs[1-i].MAC())
				if !leaves(out, other, long) {
					t.Errorf("%v %s: frames of %v do not leave", v.MAC(), c.when, vmacs[1-i].MAC())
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
		if got := KeyForMAC(hw).String(); got != want {
			t.Errorf("KeyForMAC(%s) = %s, want %s", mac, got, want)
		}
	}
}

// TestMulticastQueriesAfterDeadline: the kernel itself answers multicast queries from the hardware
// address of a device that a dead daemon left up. With the hardware address shut it cannot.
func TestMulticastQueriesAfterDeadline(t *testing.T) {
	var f *Fence
	_, asker, _, vmacs := withVirtualMACs(t, func(h *nstest.Host) { f = open(t, h, 0) })
	cover(t, f)
	v := vmacs[1]
	conn := asker.ListenPacket(t, "eth0")
	query := mldQuery(asker.MAC(t, "eth0"))
	reports := func(within time.Duration) bool {
		nstest.WaitForFrame(t, conn, time.Millisecond, func([]byte) bool { return false })
		nstest.Send(t, conn, query)
		return nstest.WaitForFrame(t, conn, within, func(b []byte) bool { return bytes.Equal(b[6:12], v.MAC()) })
	}
	if !reports(long) {
		t.Fatal("the kernel does not answer a query by the virtual MAC: this test shows nothing")
	}
	set(t, f, v.vip, 0)
	set(t, f, KeyForMAC(v.MAC()), 0)
	if reports(time.Second) {
		t.Error("it answers a query past the deadline")
	}
}

// mldQuery is a general query of MLDv2 that wants answers at once (RFC 3810, section 5.1).
func mldQuery(mac net.HardwareAddr) []byte {
	from := netip.MustParseAddr("fe80::9")
	to := netip.MustParseAddr("ff02::1")
	body := make([]byte, 28)
	// type, maximum response 1 ms
	body[0] = 130
	body[5] = 1
	pseudo := slices.Concat(from.AsSlice(), to.AsSlice(), []byte{0, 0, 0, byte(len(body)), 0, 0, 0, 58}, body)
	s := ^sum(pseudo)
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
	holder, asker, _, vmacs := withVirtualMACs(t, func(h *nstest.Host) { f = open(t, h, 0) })
	cover(t, f)
	w, v, guest := &town{}, vmacs[0], nstest.New(t)
	must.Do(t, f.Attach(v.link))
	nstest.Connect(t, holder, "g0", guest, "eth0")
	holder.AddAddr(t, "g0", "10.9.0.1/24")
	guest.AddAddr(t, "eth0", "10.9.0.2/24")
	holder.SetSysctls(t, "net.ipv4.ip_forward=1")
	w.run(t, holder, "ip route add 10.7.0.0/24 via 192.0.2.9 dev "+v.link+" onlink")
	w.run(t, guest, "ip route add default via 10.9.0.1")
	ear := asker.ListenPacket(t, "eth0")
	for _, c := range []struct {
		until election.Instant
		want  bool
	}{{now(t).Add(time.Hour), true}, {0, false}} {
		set(t, f, KeyForMAC(v.MAC()), c.until)
		within := long
		if !c.want {
			within = short
		}
		w.say(t, guest, at("10.9.0.2", 53), at("10.7.0.1", 9), 10)
		if heard := nstest.WaitForFrame(t, ear, within, func(b []byte) bool {
			return bytes.Equal(b[6:12], v.MAC()) && b[12] == 8 && b[13] == 0
		}); heard != c.want {
			t.Errorf("until %v it leaves: %v", c.until, heard)
		}
	}
}
