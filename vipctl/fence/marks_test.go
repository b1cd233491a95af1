package fence

import (
	"fmt"
	"net/netip"
	"regexp"
	"strconv"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl/internal/netfilter"
)

// TestPriorityRulesKeepTheMark checks that a host without a lease sends no claim after a change of
// its MAC address, although the administrator's rules set the priority of every packet.
func TestPriorityRulesKeepTheMark(t *testing.T) {
	for name, asProxy := range map[string]bool{"own address": false, "proxy of a real server": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newStandby(t, 0)
			if asProxy {
				must.Do(t, s.fence.SetRealServerVIPs([]netip.Addr{vip6}))
				must.Do(t, s.fence.UpdateARPFilter())
				s.host.SetSysctls(t, "net.ipv6.conf.all.forwarding=1", "net.ipv6.conf.all.proxy_ndp=1",
					"net.ipv6.neigh.eth0.proxy_delay=0")
				s.run(t, "ip addr del "+vip6.String()+"/64 dev eth0", "ip neigh add proxy "+vip6.String()+" dev eth0")
			}
			const rule = ` priority 1000000; meta priority set "0:6"; }; }`
			s.host.NFT(t, "table arp qos { chain out { type filter hook output"+rule)
			s.host.NFT(t, "table inet qos { chain out { type filter hook postrouting"+rule)
			s.run(t, "ip link set eth0 address 02:00:00:00:00:77")
			s.host.WaitForIPv6(t)
			for _, vip := range []netip.Addr{vip4, vip6} {
				if s.repliesOn(t, "eth0", vip, false) {
					t.Errorf("got an ARP or ND reply for %s without a lease, want none", vip)
				}
			}
			must.Do(t, s.fence.Detach())
			for _, vip := range []netip.Addr{vip4, vip6} {
				if !s.repliesOn(t, "eth0", vip, true) {
					t.Errorf("control: no ARP or ND reply for %s without the fence, want one", vip)
				}
			}
		})
	}
}

// checkPriority checks that the packets that match and leave the member's eth0 during send have the
// given priority.
func (n *network) checkPriority(t *testing.T, match, want string, send func()) {
	t.Helper()
	n.member.NFT(t, "table netdev look { chain out { type filter hook egress device eth0 priority 0; "+
		fmt.Sprintf("%s meta priority %q counter; %[1]s meta priority != %q counter; }; }", match, want))
	defer n.member.NFT(t, "delete table netdev look")
	var right, wrong int
	nstest.Eventually(t, "a packet with "+match+" leaves the host", func() bool {
		send()
		table := n.member.NFT(t, "list table netdev look")
		counters := regexp.MustCompile(`packets (\d+)`).FindAllStringSubmatch(table, 2)
		right = must.Get(strconv.Atoi(counters[0][1]))(t)
		wrong = must.Get(strconv.Atoi(counters[1][1]))(t)
		return right+wrong > 0
	})
	if wrong > 0 {
		t.Errorf("%d packets with %s have another priority than %s, want none", wrong, match, want)
	}
}

// TestNoMarkOnOtherPackets checks that packets keep their priority unless this host sends them from
// a VIP. The host also has the tables of a second cluster, which must not interfere.
func TestNoMarkOnOtherPackets(t *testing.T) {
	n := newNetwork(t)
	other := func(tag string) {
		vips := []netip.Addr{vip4.Next(), vip6.Next()}
		n.member.Run(t, func() error { return netfilter.New(tag).Set(netfilter.Config{ARP: vips, IP: vips}) })
	}
	other("1") // the order of creation decides between chains of equal priority
	f := openFence(t, n.member, 0)
	setBlocklist(t, f, vip4, vip6)
	attachAll(t, f)
	other("2")
	n.addNATRule(t, "out", "udp dport 10 masquerade")
	n.member.NFT(t, `table inet qos { chain out { type filter hook postrouting priority mangle;
		udp dport 11 meta priority set "6000:10"; }; }`)
	n.member.NFT(t, `table ip6 qos { chain out { type filter hook output priority mangle;
		icmpv6 type nd-neighbor-advert meta priority set "1:10"; }; }`)

	n.checkPriority(t, "icmpv6 type nd-neighbor-advert", "1:10", func() {
		conn := n.client.ListenPacket(t, "eth0")
		defer conn.Close()
		nstest.ProbeAddr(t, conn, n.client.MAC(t, "eth0"), netip.MustParseAddr("2001:db8::1"), long)
	})
	for vip, client := range map[netip.Addr]netip.Addr{vip4: client4, vip6: client6} {
		fromOwner := func(port uint16) func() {
			return func() { sendUDP(t, n.owner, netip.AddrPortFrom(vip, 53), netip.AddrPortFrom(client, port), 10) }
		}
		n.checkPriority(t, "udp dport 9", "0:0", fromOwner(9))
		n.checkPriority(t, "udp dport 10", "0:0", fromOwner(10))
	}
	n.checkPriority(t, "udp dport 11", "6000:10", func() {
		sendUDP(t, n.container, addrPort("10.9.0.2", 53), netip.AddrPortFrom(client4, 11), 10)
	})
}
