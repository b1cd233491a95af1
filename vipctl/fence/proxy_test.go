package fence

import (
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
)

// announce has a host say by a device that it has the address.
func (w *town) announce(t *testing.T, h *nstest.Host, device string, a netip.Addr) {
	t.Helper()
	if a.Is4() {
		frame, err := vipctl.GratuitousARP(a, h.MAC(t, device), vipctl.Request)
		packetFrom(t, h, device, frame, err)
		return
	}
	frame, err := vipctl.UnsolicitedNA(a, h.MAC(t, device), false, vipctl.AllNodes)
	packetFrom(t, h, device, frame, err)
}

// asks reports whether somebody answers the client's question for an address. Linux answers no
// probes, which have no sender, for other hosts.
func (w *town) asks(t *testing.T, a netip.Addr, within time.Duration) bool {
	t.Helper()
	ask, own := vipctl.ProbeARP, w.client.MAC(t, "eth0")
	if a.Is6() {
		ask = vipctl.NeighborSolicitation
	}
	frame := must.Get(ask(a, own))(t)
	if a.Is4() {
		copy(frame[28:32], client4.AsSlice())
	}
	ear := w.client.ListenPacket(t, "eth0")
	defer ear.Close()
	nstest.Send(t, ear, frame)
	return nstest.WaitForFrame(t, ear, within, func(b []byte) bool {
		from, mac, ok := vipctl.ParseConflict(b)
		return ok && from == a && mac.String() != own.String()
	})
}

// TestProxies checks that a node sends proxy ARP and Neighbor Discovery replies for the owner only
// while the owner is a container behind that node. After the VIP moves to a host on the LAN, the
// node's route still leads to the container, and the kernel alone would keep replying.
func TestProxies(t *testing.T) {
	eachKind(t, func(t *testing.T, kind Kind) {
		w := newTown(t)
		f := open(t, w.member, kind)
		cover(t, f)
		outlets := w.outlet(t)
		outlets[0].Proxies = true
		must.Do(t, f.SetUplinks(outlets))
		w.member.SetSysctls(t, "net.ipv4.conf.eth0.proxy_arp=1", "net.ipv6.conf.eth0.proxy_ndp=1",
			"net.ipv4.neigh.eth0.proxy_delay=0", "net.ipv6.neigh.eth0.proxy_delay=0")
		w.run(t, w.member, "ip route add "+vip4.String()+" via 10.8.0.2",
			"ip -6 route add "+vip6.String()+" via fd08::2", "ip neigh add proxy "+vip6.String()+" dev eth0")
		for _, vip := range []netip.Addr{vip4, vip6} {
			check := func(when string, want bool) {
				t.Helper()
				within := long
				if !want {
					within = short
				}
				if got := w.asks(t, vip, within); got != want {
					t.Errorf("%s %s: the member answers: %v", vip, when, got)
				}
			}
			check("not guarded", true)
			guard(t, f, vip4, vip6)
			check("of an owner that was never heard", false)
			w.announce(t, w.owner, "eth0", vip)
			check("of a container behind the member", true)
			w.announce(t, w.client, "eth0", vip)
			check("of a host of the LAN", false)
			w.announce(t, w.owner, "eth0", vip)
			check("of the container again", true)
			guard(t, f)
		}
	})
}

// TestPrivateLAN checks that on a LAN with isolated hosts, a node with proxy_arp_pvlan may proxy
// for the owner on the interface where it sees the owner, and may not without that setting.
func TestPrivateLAN(t *testing.T) {
	eachKind(t, func(t *testing.T, kind Kind) {
		w := newTown(t)
		f := open(t, w.member, kind)
		cover(t, f)
		guard(t, f, vip4)
		w.member.SetSysctls(t, "net.ipv4.conf.eth0.proxy_arp_pvlan=1", "net.ipv4.neigh.eth0.proxy_delay=0")
		w.announce(t, w.client, "eth0", vip4)
		for _, private := range []bool{true, false} {
			outlets := w.outlet(t)
			outlets[0].Proxies = true
			outlets[0].Private = private
			must.Do(t, f.SetUplinks(outlets))
			if got := w.asks(t, vip4, map[bool]time.Duration{true: long, false: short}[private]); got != private {
				t.Errorf("private %v: the member answers: %v", private, got)
			}
		}
	})
}
