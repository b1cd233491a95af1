package fence

import (
	"fmt"
	"net/netip"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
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
			s.host.NFT(t, "table arp qos { chain sent { type filter hook output"+rule)
			s.host.NFT(t, "table inet qos { chain sent { type filter hook postrouting"+rule)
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

// skipWithoutEgressHook skips a test that uses checkPriority if the kernel cannot run its chain.
func (n *network) skipWithoutEgressHook(t *testing.T) {
	t.Helper()
	const probe = "table netdev probe { chain sent { type filter hook egress device lo priority 0; }; }"
	var out []byte
	var err error
	n.member.Run(t, func() error {
		out, err = exec.Command("nft", "--check", probe).CombinedOutput()
		return nil
	})
	if err != nil {
		t.Skipf("the egress hook of nftables needs Linux 5.16 or later: %v: %s", err, out)
	}
}

// checkPriority checks that the packets that match and leave the member's eth0 during send have the
// given priority.
func (n *network) checkPriority(t *testing.T, match, want string, send func()) {
	t.Helper()
	n.member.NFT(t, "table netdev look { chain sent { type filter hook egress device eth0 priority 0; "+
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
	n.skipWithoutEgressHook(t)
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
	n.member.NFT(t, `table ip6 qos { chain sent { type filter hook output priority mangle;
		icmpv6 type nd-neighbor-advert meta priority set "1:10"; }; }`)

	n.checkPriority(t, "icmpv6 type nd-neighbor-advert", "1:10", func() {
		conn := n.client.ListenPacket(t, "eth0")
		defer conn.Close()
		nstest.ProbeAddr(t, conn, n.client.MAC(t, "eth0"), netip.MustParseAddr("2001:db8::1"), long)
	})
	for _, class := range forwardedClasses {
		n.classify(t, "prerouting priority 0", class)
		for vip, client := range clientOf {
			n.checkPriority(t, "udp dport 9", class, sender(t, n.owner, vip, client, 9))
			n.checkPriority(t, "udp dport 10", class, sender(t, n.owner, vip, client, 10))
		}
	}
	for _, hook := range []string{"prerouting priority 0", "postrouting priority mangle"} {
		for _, class := range []string{"100:10", "2000:10", "4000:8000", "6000:10", "bd00:10", "ffff:7fff"} {
			n.classify(t, hook, class)
			n.checkPriority(t, "udp dport 11", class, sender(t, n.container, container4, client4, 11))
		}
	}
}

var (
	// forwardedClasses are priorities at the limits of the ranges that a packet from a VIP may have.
	forwardedClasses = []string{"0:0", "1:10", "100:10", "1fff:7fff", "1fff:ffff", "8001:8000", "9fff:ffff"}
	clientOf         = map[netip.Addr]netip.Addr{vip4: client4, vip6: client6}
	container4       = netip.MustParseAddr("10.9.0.2")
)

// classify makes the member set the priority of all UDP packets in a hook. It replaces the rule of
// an earlier call.
func (n *network) classify(t *testing.T, hook, class string) {
	t.Helper()
	n.member.SetSysctls(t, "net.ipv4.ip_forward_update_priority=0")
	n.member.NFT(t, "table inet classes\ndelete table inet classes\n"+fmt.Sprintf(
		"table inet classes { chain c { type filter hook %s; meta l4proto udp meta priority set %q; }; }", hook, class))
}

// sender returns a function that sends a UDP packet from h.
func sender(t *testing.T, h *nstest.Host, from, to netip.Addr, port uint16) func() {
	return func() { sendUDP(t, h, netip.AddrPortFrom(from, 53), netip.AddrPortFrom(to, port), 10) }
}

// passes reports whether send makes a UDP packet from vip reach the client.
func (n *network) passes(t *testing.T, vip netip.Addr, send func()) bool {
	t.Helper()
	capture := n.client.ListenPacket(t, "eth0")
	defer capture.Close()
	send()
	return nstest.WaitForFrame(t, capture, short, sentFrom(vip))
}

// newUnfencedUplink returns a network whose member has no lease, and no fence on its uplink. The
// tables alone then decide which packets are the member's own.
func newUnfencedUplink(t *testing.T) *network {
	n := newNetwork(t)
	f := openFence(t, n.member, 0)
	setBlocklist(t, f, vip4, vip6)
	for _, name := range []string{"lo", "c0", "o0"} {
		must.Do(t, f.Attach(name))
	}
	must.Do(t, f.UpdateARPFilter())
	return n
}

// TestForwardedInAnyClass checks that the owner's packets pass a member that routes or bridges
// them, whichever priority they have.
func TestForwardedInAnyClass(t *testing.T) {
	check := func(t *testing.T, n *network, owner *nstest.Host) {
		for _, class := range forwardedClasses {
			n.classify(t, "prerouting priority 0", class)
			for vip, client := range clientOf {
				nstest.Eventually(t, fmt.Sprintf("the owner's packet from %s in class %s passes", vip, class),
					func() bool { return n.passes(t, vip, sender(t, owner, vip, client, 9)) })
			}
		}
	}
	t.Run("routed", func(t *testing.T) {
		n := newUnfencedUplink(t)
		check(t, n, n.owner)
	})
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		n, f := newBridgedOwner(t, kind)
		for vip, client := range clientOf {
			runCommands(t, n.container, "ip route add "+client.String()+" dev eth0",
				"ip neigh replace "+client.String()+" dev eth0 lladdr "+n.client.MAC(t, "eth0").String())
			setDeadline(t, f, vip, now(t)) // once a lease has expired, the fence drops any marked packet
		}
		check(t, n, n.container)
	})
}

// TestClassDoesNotPassForTheMark checks that a member's own packets and those that it translates to
// a VIP are blocked even if their priority looks like the mark of a forwarded packet.
func TestClassDoesNotPassForTheMark(t *testing.T) {
	n := newUnfencedUplink(t)
	n.addNATRule(t, "out", "udp dport 10 snat ip to "+vip4.String())
	for _, class := range []string{"100:10", "2000:8000", "bd00:10", "ffff:ffff"} {
		for hook, send := range map[string]func(){
			"output":     sender(t, n.member, vip4, client4, 9),
			"prerouting": sender(t, n.container, container4, client4, 10),
		} {
			n.classify(t, hook+" priority 0", class)
			if n.passes(t, vip4, send) {
				t.Errorf("a packet that got class %s in %s left from %s without a lease, want it dropped",
					class, hook, vip4)
			}
		}
	}
}

// TestRuleErasesForwardedMark checks that the owner's routed packets pass the fence if the
// administrator sets their priority after the tables have marked them.
func TestRuleErasesForwardedMark(t *testing.T) {
	n := newNetwork(t)
	f := openFence(t, n.member, 0)
	setBlocklist(t, f, vip4, vip6)
	attachAll(t, f)
	must.Do(t, f.SetUplinks(n.uplinks(t)))
	for _, hook := range []string{"forward priority 0", "postrouting priority mangle", "postrouting priority 1000"} {
		n.classify(t, hook, "100:10")
		for vip, client := range clientOf {
			nstest.Eventually(t, fmt.Sprintf("the owner's packet from %s passes after a rule in %q", vip, hook),
				func() bool { return n.passes(t, vip, sender(t, n.owner, vip, client, 9)) })
		}
	}
}

// TestOtherPacketsLeaveAtFirstRule checks that an IPv4 packet without a VIP meets one rule in each
// chain, whether the member receives, sends or forwards it.
func TestOtherPacketsLeaveAtFirstRule(t *testing.T) {
	n := newNetwork(t)
	f := openFence(t, n.member, 0)
	setBlocklist(t, f, vip4, vip6)
	attachAll(t, f)
	table := regexp.MustCompile(`inet quorate-\w+`).FindString(n.member.Ruleset(t))
	list := func() string { return n.member.NFT(t, "list table "+table) }
	for _, chain := range regexp.MustCompile(`chain (\w+)`).FindAllStringSubmatch(list(), -1) {
		n.member.NFT(t, fmt.Sprintf("add rule %s %s index 0 udp dport 9 counter comment after", table, chain[1]))
		n.member.NFT(t, fmt.Sprintf("insert rule %s %s udp dport 9 counter comment before", table, chain[1]))
	}
	member4 := netip.MustParseAddr("192.0.2.1")
	nstest.Eventually(t, "a packet enters every chain", func() bool {
		sender(t, n.client, client4, member4, 9)()
		sender(t, n.member, member4, client4, 9)()
		sender(t, n.container, container4, client4, 9)()
		return !strings.Contains(list(), `bytes 0 comment "before"`)
	})
	if got := list(); regexp.MustCompile(`bytes [1-9]\d* comment "after"`).MatchString(got) {
		t.Errorf("packets without a VIP got past the first rule of a chain, want none:\n%s", got)
	}
}
