package fence

import (
	"net/netip"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// isInternal reports whether the named interface is in the list of internal interfaces.
func (s standby) isInternal(t *testing.T, name string) bool {
	t.Helper()
	_, ok := must.Get(readSmallMap[uint32, uint8](s.fence.maps[internalMap]))(t)[uint32(indexOf(t, s.host, name))]
	return ok
}

// TestMonitorTracksInternalLinks checks that notifications alone keep the list up to date. A new
// container must not have to wait for a full scan.
func TestMonitorTracksInternalLinks(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		s := newStandby(t, kind)
		startMonitor(t, s.fence, noRescan)
		s.run(t, "ip link add c0 type veth peer name c1", "ip link set c0 up")
		nstest.Eventually(t, "the new veth c0 is internal", func() bool { return s.isInternal(t, "c0") })
		if s.isInternal(t, "c1") {
			t.Error("c1 is internal while it is down, want it unlisted")
		}
		s.run(t, "ip addr add 192.0.2.77/24 dev c0")
		nstest.Eventually(t, "c0 is not internal with an address in the VIP's subnet",
			func() bool { return !s.isInternal(t, "c0") })

		s.run(t, "ip link del c0", "ip link add c2 type veth peer name c3", "ip link set c2 up")
		nstest.Eventually(t, "the new veth c2 is internal", func() bool { return s.isInternal(t, "c2") })
		s.run(t, "ip link del c2")
		nstest.Eventually(t, "only lo is internal after the veths are deleted", func() bool {
			return len(must.Get(readSmallMap[uint32, uint8](s.fence.maps[internalMap]))(t)) == 1
		})
	})
}

// TestProxyForContainer checks that a host answers for a VIP on behalf of its owner when a
// container asks, directly or through a bridge, as soon as proxy_arp is set.
func TestProxyForContainer(t *testing.T) {
	for link, setup := range map[string][]string{
		"c0":  nil,
		"br0": {"ip link add br0 type bridge forward_delay 0", "ip link set c0 master br0", "ip link set br0 up"},
	} {
		t.Run(link, func(t *testing.T) {
			t.Parallel()
			n := newNetwork(t)
			runCommands(t, n.member, setup...)
			runCommands(t, n.member, "ip route replace 10.9.0.2 dev "+link)
			f := openFence(t, n.member, 0)
			setBlocklist(t, f, vip4)
			startMonitor(t, f, noRescan)
			n.member.SetSysctls(t, "net.ipv4.neigh."+link+".proxy_delay=0", "net.ipv4.conf."+link+".proxy_arp=1")
			runCommands(t, n.container, "ip route add "+vip4.String()+" dev eth0")
			capture := n.container.ListenPacket(t, "eth0")
			sendUDP(t, n.container, addrPort("10.9.0.2", 4000), netip.AddrPortFrom(vip4, 9), 10)
			if !nstest.WaitForFrame(t, capture, long, sentFrom(vip4)) {
				t.Errorf("the container got no proxy ARP reply for %s, want one", vip4)
			}
		})
	}
}

func TestProxyEntryMarksInternalLink(t *testing.T) {
	s := newStandby(t, 0)
	s.run(t, "ip link add c0 type veth peer name c1", "ip link set c0 up", "ip link set c1 up",
		"ip neigh add proxy "+vip6.String()+" dev c0")
	s.host.Run(t, s.fence.updateInternalLinks)
	flags := must.Get(readSmallMap[uint32, uint8](s.fence.maps[internalMap]))(t)
	for name, want := range map[string]uint8{"c0": proxyFlag, "c1": 0} {
		if got := flags[uint32(indexOf(t, s.host, name))]; got != want {
			t.Errorf("with a proxy entry on c0, the flags of %s = %d, want %d", name, got, want)
		}
	}
}
