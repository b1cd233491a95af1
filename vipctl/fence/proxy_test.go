package fence

import (
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
)

// clientGetsReply reports whether any host replies to the client's ARP request or Neighbor
// Solicitation for a. The ARP request has a sender address, because Linux does not proxy for
// probes.
func (n *network) clientGetsReply(t *testing.T, a netip.Addr, timeout time.Duration) bool {
	t.Helper()
	own := n.client.MAC(t, "eth0")
	buildRequest := vipctl.ProbeARP
	if a.Is6() {
		buildRequest = vipctl.NeighborSolicitation
	}
	frame := must.Get(buildRequest(a, own))(t)
	if a.Is4() {
		copy(frame[28:32], client4.AsSlice())
	}
	capture := n.client.ListenPacket(t, "eth0")
	defer capture.Close()
	nstest.Send(t, capture, frame)
	return nstest.WaitForFrame(t, capture, timeout, func(b []byte) bool {
		from, mac, ok := vipctl.ParseConflict(b)
		return ok && from == a && mac.String() != own.String()
	})
}

// TestProxies checks that a node sends proxy ARP and Neighbor Discovery replies for the owner only
// while the owner is a container behind that node. After the VIP moves to a host on the LAN, the
// node's route still leads to the container, and the kernel alone would keep replying.
func TestProxies(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		n := newNetwork(t)
		f := openFence(t, n.member, kind)
		attachAll(t, f)
		uplinks := n.uplinks(t)
		uplinks[0].Proxies = true
		must.Do(t, f.SetUplinks(uplinks))
		n.member.SetSysctls(t, "net.ipv4.conf.eth0.proxy_arp=1", "net.ipv6.conf.eth0.proxy_ndp=1",
			"net.ipv4.neigh.eth0.proxy_delay=0", "net.ipv6.neigh.eth0.proxy_delay=0")
		runCommands(t, n.member, "ip route add "+vip4.String()+" via 10.8.0.2",
			"ip -6 route add "+vip6.String()+" via fd08::2", "ip neigh add proxy "+vip6.String()+" dev eth0")
		for _, vip := range []netip.Addr{vip4, vip6} {
			check := func(when string, want bool) {
				t.Helper()
				timeout := timeoutFor(want)
				if got := n.clientGetsReply(t, vip, timeout); got != want {
					t.Errorf("%s: the member sends a proxy ARP or ND reply for %s = %t, want %t", when, vip, got, want)
				}
			}
			check("before SetBlocklist", true)
			setBlocklist(t, f, vip4, vip6)
			check("owner not seen yet", false)
			announce(t, n.owner, "eth0", vip)
			check("owner is a container behind the member", true)
			announce(t, n.client, "eth0", vip)
			check("owner is a host on the LAN", false)
			announce(t, n.owner, "eth0", vip)
			check("owner is the container again", true)
			setBlocklist(t, f)
		}
	})
}

// TestPrivateLAN checks that on a LAN with isolated hosts, a node with proxy_arp_pvlan may proxy
// for the owner on the interface where it sees the owner, and may not without that setting.
func TestPrivateLAN(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		n := newNetwork(t)
		f := openFence(t, n.member, kind)
		attachAll(t, f)
		setBlocklist(t, f, vip4)
		n.member.SetSysctls(t, "net.ipv4.conf.eth0.proxy_arp_pvlan=1", "net.ipv4.neigh.eth0.proxy_delay=0")
		announce(t, n.client, "eth0", vip4)
		for _, private := range []bool{true, false} {
			uplinks := n.uplinks(t)
			uplinks[0].Proxies = true
			uplinks[0].Private = private
			must.Do(t, f.SetUplinks(uplinks))
			if got := n.clientGetsReply(t, vip4, timeoutFor(private)); got != private {
				t.Errorf("with Uplink.Private = %t, the member sends a proxy ARP reply = %t, want %t",
					private, got, private)
			}
		}
	})
}
