package fence

import (
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
)

// A network is a cluster member that does not hold the VIPs, and the hosts around it:
//
//	client ─eth0─ member ─c0─ container     has published ports, and sends traffic of its own
//	                 └────o0─ owner         holds the VIPs, and uses the member as its gateway
type network struct {
	client, member, container, owner *nstest.Host
	uplink                           string          // the member's interface toward the client
	echoServers                      map[string]bool // by listening address
}

var (
	client4 = netip.MustParseAddr("192.0.2.9")
	client6 = netip.MustParseAddr("2001:db8::9")
)

func newNetwork(t *testing.T) *network {
	n := &network{
		client:      nstest.New(t),
		member:      nstest.New(t),
		container:   nstest.New(t),
		owner:       nstest.New(t),
		uplink:      "eth0",
		echoServers: map[string]bool{},
	}
	nstest.Connect(t, n.member, "eth0", n.client, "eth0")
	nstest.Connect(t, n.member, "c0", n.container, "eth0")
	nstest.Connect(t, n.member, "o0", n.owner, "eth0")
	for _, a := range []struct {
		h            *nstest.Host
		link, prefix string
	}{
		{n.client, "eth0", "192.0.2.9/24"}, {n.client, "eth0", "2001:db8::9/64"},
		{n.member, "eth0", "192.0.2.1/24"}, {n.member, "eth0", "2001:db8::1/64"},
		{n.member, "c0", "10.9.0.1/24"}, {n.member, "c0", "fd09::1/64"},
		{n.container, "eth0", "10.9.0.2/24"}, {n.container, "eth0", "fd09::2/64"},
		{n.member, "o0", "10.8.0.1/24"}, {n.member, "o0", "fd08::1/64"},
		{n.owner, "eth0", "10.8.0.2/24"}, {n.owner, "eth0", "fd08::2/64"},
		// Link-local addresses, as the source of Neighbor Solicitations.
		{n.member, "eth0", "fe80::1/64"}, {n.member, "c0", "fe80::2/64"}, {n.member, "o0", "fe80::3/64"},
		{n.container, "eth0", "fe80::4/64"}, {n.owner, "eth0", "fe80::5/64"},
		// The VIPs.
		{n.owner, "lo", vip4.String() + "/32"}, {n.owner, "lo", vip6.String() + "/128"},
	} {
		a.h.AddAddr(t, a.link, a.prefix)
	}
	n.member.SetSysctls(t, "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1",
		"net.ipv4.ip_nonlocal_bind=1", "net.ipv6.ip_nonlocal_bind=1")
	runCommands(t, n.container, "ip route add default via 10.9.0.1", "ip -6 route add default via fd09::1")
	runCommands(t, n.owner, "ip route add default via 10.8.0.1", "ip -6 route add default via fd08::1")
	// The client's neighbor cache still maps the VIPs to the member.
	mac := n.member.MAC(t, "eth0").String()
	runCommands(t, n.client, "ip neigh replace "+vip4.String()+" lladdr "+mac+" dev eth0",
		"ip neigh replace "+vip6.String()+" lladdr "+mac+" dev eth0")
	return n
}

// addNATRule adds an nftables rule to the member's NAT chain "in" or "out".
func (n *network) addNATRule(t *testing.T, chain, rule string) {
	t.Helper()
	n.member.Run(t, func() error {
		cmd := exec.Command("nft", "-f", "-")
		hook := map[string]string{"in": "prerouting priority dstnat", "out": "postrouting priority srcnat"}[chain]
		const format = "table inet t { chain nat_%s {\ntype nat hook %s; policy accept;\n%s\n}\n}"
		cmd.Stdin = strings.NewReader(fmt.Sprintf(format, chain, hook, rule))
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("nft: %w: %s", err, out)
		}
		return nil
	})
}

// startEchoServer runs a UDP echo server on a host until the test ends, unless one is already
// listening at that address.
func (n *network) startEchoServer(t *testing.T, h *nstest.Host, addr string) {
	t.Helper()
	if n.echoServers[addr] {
		return
	}
	n.echoServers[addr] = true
	var conn net.PacketConn
	h.Run(t, func() (err error) {
		conn, err = net.ListenPacket("udp", addr)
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

// A sendMethod is one way to put a frame from a VIP on the member's uplink.
type sendMethod struct {
	name  string
	vip   netip.Addr
	local bool // the member generates the frame or NATs it to the VIP, instead of forwarding it
	claim bool // the frame would make a neighbor take the member for the owner
	send  func(*testing.T, *network)
}

var sendMethods = []sendMethod{
	{"IPv6 socket", vip6, true, false, func(t *testing.T, n *network) {
		sendUDP(t, n.member, netip.AddrPortFrom(vip6, 53), netip.AddrPortFrom(client6, 9), 10)
	}},
	{"IPv6 socket, fragmented", vip6, true, false, func(t *testing.T, n *network) {
		sendUDP(t, n.member, netip.AddrPortFrom(vip6, 53), netip.AddrPortFrom(client6, 9), 4000)
	}},
	{"IPv4 transparent socket", vip4, true, false, func(t *testing.T, n *network) {
		sendUDP(t, n.member, netip.AddrPortFrom(vip4, 53), netip.AddrPortFrom(client4, 9), 10)
	}},
	{"published container port, IPv4", vip4, true, false, func(t *testing.T, n *network) {
		n.addNATRule(t, "in", "ip daddr "+vip4.String()+" udp dport 5300 dnat ip to 10.9.0.2")
		n.startEchoServer(t, n.container, "10.9.0.2:5300")
		sendUDP(t, n.client, netip.AddrPortFrom(client4, 4000), netip.AddrPortFrom(vip4, 5300), 10)
	}},
	{"published container port, IPv6", vip6, true, false, func(t *testing.T, n *network) {
		n.addNATRule(t, "in", "ip6 daddr "+vip6.String()+" udp dport 5300 dnat ip6 to fd09::2")
		n.startEchoServer(t, n.container, "[fd09::2]:5300")
		sendUDP(t, n.client, netip.AddrPortFrom(client6, 4000), netip.AddrPortFrom(vip6, 5300), 10)
	}},
	{"container traffic with SNAT to the VIP", vip4, true, false, func(t *testing.T, n *network) {
		n.addNATRule(t, "out", "ip saddr 10.9.0.2 snat ip to "+vip4.String())
		sendUDP(t, n.container, addrPort("10.9.0.2", 53), netip.AddrPortFrom(client4, 9), 10)
	}},
	{"raw gratuitous ARP", vip4, true, true, func(t *testing.T, n *network) {
		frame := must.Get(vipctl.GratuitousARP(vip4, n.member.MAC(t, n.uplink), vipctl.ARPRequest))(t)
		sendFrame(t, n.member, n.uplink, frame)
	}},
	{"raw Neighbor Advertisement", vip6, true, true, func(t *testing.T, n *network) {
		frame := must.Get(vipctl.UnsolicitedNA(vip6, n.member.MAC(t, n.uplink), false, vipctl.AllNodes))(t)
		sendFrame(t, n.member, n.uplink, frame)
	}},
	{"raw Neighbor Solicitation", vip6, true, true, func(t *testing.T, n *network) {
		frame := must.Get(vipctl.UnicastNS(vip6, n.member.MAC(t, n.uplink), vipctl.Neighbour{
			Addr: client6,
			MAC:  vipctl.MAC(n.client.MAC(t, "eth0")),
		}))(t)
		sendFrame(t, n.member, n.uplink, frame)
	}},
	{"forwarded for the owner, IPv4", vip4, false, false, func(t *testing.T, n *network) {
		sendUDP(t, n.owner, netip.AddrPortFrom(vip4, 53), netip.AddrPortFrom(client4, 9), 10)
	}},
	{"forwarded for the owner, IPv6", vip6, false, false, func(t *testing.T, n *network) {
		sendUDP(t, n.owner, netip.AddrPortFrom(vip6, 53), netip.AddrPortFrom(client6, 9), 10)
	}},
	{"forwarded for the owner, IPv4 fragments", vip4, false, false, func(t *testing.T, n *network) {
		n.addNATRule(t, "in", "ip daddr 10.99.0.1 accept") // connection tracking reassembles and refragments
		sendUDP(t, n.owner, netip.AddrPortFrom(vip4, 53), netip.AddrPortFrom(client4, 9), 4000)
	}},
	{"forwarded for the owner, IPv6 fragments", vip6, false, false, func(t *testing.T, n *network) {
		n.addNATRule(t, "in", "ip6 daddr fd99::1 accept")
		sendUDP(t, n.owner, netip.AddrPortFrom(vip6, 53), netip.AddrPortFrom(client6, 9), 4000)
	}},
	{"guest with its own MAC address", vip4, false, false, func(t *testing.T, n *network) {
		frame := must.Get(vipctl.GratuitousARP(vip4, net.HardwareAddr{2, 0, 0, 0, 0, 7}, vipctl.ARPRequest))(t)
		sendFrame(t, n.member, n.uplink, frame)
	}},
}

// uplinks returns the member's interface toward the client, as an argument for SetUplinks.
func (n *network) uplinks(t *testing.T) []Uplink {
	t.Helper()
	return []Uplink{uplinkOf(t, n.member, n.uplink)}
}

// TestBlocklistBlocksSending makes a host without a lease send from a VIP in every possible way.
// Locally originated frames must be dropped, and forwarded ones must pass. As a control, every
// frame must pass without the blocklist entry and with a future deadline.
func TestBlocklistBlocksSending(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		for _, m := range sendMethods {
			t.Run(m.name, func(t *testing.T) {
				t.Parallel()
				n := newNetwork(t)
				f := openFence(t, n.member, kind)
				attachAll(t, f)
				must.Do(t, f.SetUplinks(n.uplinks(t)))
				check := func(when string, want bool) {
					t.Helper()
					capture := n.client.ListenPacket(t, "eth0")
					defer capture.Close()
					timeout := timeoutFor(want)
					m.send(t, n)
					if got := nstest.WaitForFrame(t, capture, timeout, sentFrom(m.vip)); got != want {
						t.Errorf("%s: a frame from %s reaches the LAN = %t, want %t", when, m.vip, got, want)
					}
				}
				check("before SetBlocklist", true)
				setBlocklist(t, f, vip4, vip6)
				check("on the blocklist", !m.local)
				must.Do(t, f.SetRealServerVIPs([]netip.Addr{vip4, vip6}))
				check("as a real server", !m.claim)
				must.Do(t, f.SetRealServerVIPs(nil))
				check("no longer a real server", !m.local)
				if m.local {
					setDeadline(t, f, m.vip, now(t).Add(time.Hour))
					check("with a lease", true)
					setDeadline(t, f, m.vip, 0)
					check("with the fence closed", false)
				}
			})
		}
	})
}

// TestBlocklistedTraffic checks that packets to a blocklisted VIP pass, and that replies do too on
// an interface that is not an uplink, so that containers can reach the VIP on their own host.
func TestBlocklistedTraffic(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		n := newNetwork(t)
		f := openFence(t, n.member, kind)
		attachAll(t, f)
		must.Do(t, f.SetUplinks(n.uplinks(t)))
		setBlocklist(t, f, vip4)
		n.addNATRule(t, "in", "ip daddr "+vip4.String()+" udp dport 5300 dnat ip to 10.8.0.2")
		n.startEchoServer(t, n.owner, "10.8.0.2:5300")
		capture := n.container.ListenPacket(t, "eth0")
		sendUDP(t, n.container, addrPort("10.9.0.2", 4000), netip.AddrPortFrom(vip4, 5300), 10)
		if !nstest.WaitForFrame(t, capture, long, sentFrom(vip4)) {
			t.Error("a container got no reply from a blocklisted VIP that its own host NATs, want one")
		}
	})
}

// TestBlocklistSurvivesRestart checks that the blocklist stays in effect across a restart of the
// daemon, and that the restarted daemon can replace it.
func TestBlocklistSurvivesRestart(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		n := newNetwork(t)
		f := openFence(t, n.member, kind)
		attachAll(t, f)
		must.Do(t, f.SetUplinks(n.uplinks(t)))
		setBlocklist(t, f, vip4, vip6, vip4)
		must.Do(t, f.Close())
		capture := n.client.ListenPacket(t, "eth0")
		checkBlocked := func(when string) {
			t.Helper()
			sendMethods[0].send(t, n) // from an IPv6 socket
			if nstest.WaitForFrame(t, capture, short, sentFrom(vip6)) {
				t.Errorf("%s: a packet from a blocklisted VIP reached the LAN, want it dropped", when)
			}
		}
		checkBlocked("after Close")
		reopened := openFence(t, n.member, kind)
		checkBlocked("after reopening")
		if got, err := reopened.Blocklist(); err != nil || !slices.Equal(got, []netip.Addr{vip4, vip6}) {
			t.Errorf("after reopening, Blocklist() = %v, %v; want [%s %s]", got, err, vip4, vip6)
		}
		setBlocklist(t, reopened, vip6)
		if got, err := reopened.Blocklist(); err != nil || !slices.Equal(got, []netip.Addr{vip6}) {
			t.Errorf("after replacing the list, Blocklist() = %v, %v; want [%s]", got, err, vip6)
		}
		must.Do(t, reopened.SetUplinks(nil))
		if left, err := reopened.readUplinks(); err != nil || len(left) != 0 {
			t.Errorf("after SetUplinks(nil), readUplinks() = %v, %v; want none", left, err)
		}
	})
}

// TestExpiredEntryStopsBlockingForwarding checks the effect of a deadline that a dead daemon left.
// It stops packets from being forwarded to the VIP's new owner only for InboundDropPeriod, but
// stops the host from sending from the VIP permanently.
func TestExpiredEntryStopsBlockingForwarding(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		n := newNetwork(t)
		f := openFence(t, n.member, kind)
		attachAll(t, f)
		must.Do(t, f.SetUplinks(n.uplinks(t)))
		runCommands(t, n.member, "ip route add "+vip4.String()+" via 10.8.0.2")
		for _, c := range []struct {
			elapsed   time.Duration // since the deadline
			reachable bool
		}{{time.Second, false}, {10 * time.Second, false}, {16 * time.Second, true}, {time.Hour, true}} {
			deadline := now(t).Add(-c.elapsed)
			if deadline <= 0 {
				t.Skipf("this machine has been up for less than %s", c.elapsed)
			}
			setDeadline(t, f, vip4, deadline)
			if got := n.container.CanReach(t, vip4, timeoutFor(c.reachable)); got != c.reachable {
				t.Errorf("%s after the deadline, a container can reach the VIP's new owner = %t, want %t",
					c.elapsed, got, c.reachable)
			}
			if !n.member.CanReach(t, vip4, long) {
				t.Errorf("%s after the deadline, the host cannot reach the VIP's new owner, want it reachable",
					c.elapsed)
			}
			capture := n.client.ListenPacket(t, "eth0")
			sendMethods[2].send(t, n) // from an IPv4 socket
			if nstest.WaitForFrame(t, capture, short, sentFrom(vip4)) {
				t.Errorf("%s after the deadline, the host sent a packet from the VIP, want it dropped", c.elapsed)
			}
		}
	})
}

// TestBridge leaves the stale state of a dead daemon on a bridge whose ports lead to a VM and the
// LAN. Frames that the host sends from the VIP must be dropped on every port, and the VM must reach
// the new owner immediately, also through a virtual router MAC address.
func TestBridge(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		n := newNetwork(t)
		vm := n.container
		lan := n.client
		runCommands(t, n.member,
			"ip addr flush dev eth0",
			"ip addr flush dev c0",
			"ip link add br0 type bridge forward_delay 0",
			"ip link set eth0 master br0",
			"ip link set c0 master br0",
			"ip link set br0 up",
			"ip addr add 192.0.2.1/24 dev br0",
			"ip addr add "+vip4.String()+"/24 dev br0",
			"ip addr add "+vip6.String()+"/64 dev br0 nodad")
		vm.AddAddr(t, "eth0", "192.0.2.7/24")
		vm.AddAddr(t, "eth0", "2001:db8::7/64")
		f := openFence(t, n.member, kind)
		attachAll(t, f)
		setBlocklist(t, f, vip4, vip6)
		n.uplink = "br0"
		must.Do(t, f.SetUplinks(n.uplinks(t)))
		resolve := func(h *nstest.Host, vip netip.Addr, timeout time.Duration) string {
			replier, _ := nstest.ProbeAddr(t, h.ListenPacket(t, "eth0"), h.MAC(t, "eth0"), vip, timeout)
			return replier.String()
		}
		virtual := net.HardwareAddr{0, 0, 0x5e, 0, 1, 51}
		for _, vip := range []netip.Addr{vip4, vip6} {
			setDeadline(t, f, vip, now(t).Add(time.Hour))
			for _, h := range []*nstest.Host{vm, lan} {
				if replier, bridge := resolve(h, vip, long), n.member.MAC(t, "br0").String(); replier != bridge {
					t.Fatalf("control: ARP or ND reply for leased VIP %s came from %q, want the bridge %s",
						vip, replier, bridge)
				}
			}
			setDeadline(t, f, vip, 0)
			setDeadline(t, f, PseudoAddrForMAC(virtual), 0)
			for _, h := range []*nstest.Host{vm, lan} {
				if replier := resolve(h, vip, short); replier != "" || h.CanReach(t, vip, short) {
					t.Errorf("blocked VIP %s is reachable through the bridge over TCP or ARP/ND (reply from %q), "+
						"want no replies", vip, replier)
				}
			}
		}
		runCommands(t, lan, "ip link set eth0 down", "ip link set eth0 address "+virtual.String(),
			"ip link set eth0 up",
			"ip addr add "+vip4.String()+"/24 dev eth0", "ip addr replace "+vip6.String()+"/64 dev eth0 nodad")
		for _, vip := range []netip.Addr{vip4, vip6} {
			if replier := resolve(vm, vip, long); replier != virtual.String() {
				t.Errorf("the VM's ARP or ND reply for %s came from %q, want the new owner %s", vip, replier, virtual)
			}
			if !vm.CanReach(t, vip, long) {
				t.Errorf("the VM cannot reach %s at its new owner through the bridge, want it reachable", vip)
			}
		}
	})
}
