package traffic

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl/kernel"
)

var bothVIPs = []netip.Addr{vip4.Addr(), vip6.Addr()}

// A takeoverLAN is a host with a container, and a neighbour.
type takeoverLAN struct {
	t                          *testing.T
	k                          *kernel.Kernel
	host, container, neighbour *nstest.Host
}

func newTakeoverLAN(t *testing.T) *takeoverLAN {
	if _, err := exec.LookPath("nft"); err != nil {
		t.Skip("this test needs nft for NAT; run: apt-get install nftables")
	}
	l := &takeoverLAN{t: t, container: nstest.New(t)}
	l.k, l.host, l.neighbour = newLAN(t)
	addHostAddrs(t, l.host, "1")
	addHostAddrs(t, l.neighbour, "9")
	nstest.Connect(t, l.host, "box", l.container, "eth0")
	for _, a := range []string{"198.51.100.1/24", "2001:db8:b::1/64", "fe80::1/64"} {
		l.host.AddAddr(t, "box", a)
	}
	l.host.AddAddr(t, "eth0", "fe80::1/64")
	l.container.AddAddr(t, "eth0", "198.51.100.2/24")
	l.container.AddAddr(t, "eth0", "2001:db8:b::2/64")
	command(t, l.container, "ip", "route add default via 198.51.100.1")
	command(t, l.container, "ip", "-6 route add default via 2001:db8:b::1")
	l.host.Run(t, func() error {
		return errors.Join(os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0),
			os.WriteFile("/proc/sys/net/ipv6/conf/all/forwarding", []byte("1"), 0))
	})
	// Port 7 of the IPv4 VIP always leads to the container, as with kube-proxy.
	command(t, l.host, "nft", `table inet t {
		chain incoming { type nat hook prerouting priority -100; ip daddr 192.0.2.200 tcp dport 7 dnat ip to 198.51.100.2; }
		chain outgoing { type nat hook output priority -100; ip daddr 192.0.2.200 tcp dport 7 dnat ip to 198.51.100.2; }
		chain post { type nat hook postrouting priority 100; iifname box oifname eth0 masquerade; }
		chain wall { type filter hook input priority 0; ct state invalid drop; }
	}`)
	for _, h := range []*nstest.Host{l.host, l.container, l.neighbour} {
		h.WaitForIPv6(t)
	}
	return l
}

func (l *takeoverLAN) addVIPs() {
	addVIPs(l.t, l.k, vip4, vip6)
	l.host.WaitForIPv6(l.t)
}

func (l *takeoverLAN) endStale(a Arrival) {
	l.t.Helper()
	must.Do(l.t, EndStaleConnections(l.k, []Arrival{a}, lanOnly(l.t, l.k)))
}

// isTracked reports whether the host has a conntrack entry from src to dst.
func (l *takeoverLAN) isTracked(src, dst string) bool {
	entries := must.Get(listConntrack(l.k, func(f flow) bool { return f.orig == addrPair{ip(src), ip(dst)} }))(l.t)
	return len(entries) > 0
}

// dialAll connects a host to both VIPs.
func dialAll(t *testing.T, from *nstest.Host, l *net.TCPListener) []client {
	t.Helper()
	return []client{dial(t, from, l, vip4.Addr()), dial(t, from, l, vip6.Addr())}
}

// isEnded reports whether a client that sends nothing sees its connection end within wait.
func (c client) isEnded(t *testing.T, wait time.Duration) bool {
	must.Do(t, c.dialed.SetReadDeadline(time.Now().Add(wait)))
	_, err := c.dialed.Read(make([]byte, 1))
	return errors.Is(err, unix.ECONNRESET) || errors.Is(err, unix.ECONNABORTED)
}

func checkAlive(t *testing.T, what string, clients ...client) {
	t.Helper()
	for _, c := range clients {
		if !c.alive(t) {
			t.Errorf("%s to %s was reset, want it to continue", what, c.dialed.RemoteAddr())
		}
	}
}

func TestStaleSocketsAreReset(t *testing.T) {
	l := newTakeoverLAN(t)
	l.addVIPs()
	server := listen(t, l.host, "[::]:0")
	stale := dialAll(t, l.neighbour, server)
	active := dialAll(t, l.neighbour, server)
	unrelated := dial(t, l.neighbour, server, ip("192.0.2.1"))
	// The kernel counts the age of a socket in real time. A stall of this process makes a socket
	// look younger, so the wait is longer than a tick.
	time.Sleep(10 * kernelTick)
	takenOverAt := time.Now()
	fresh := dialAll(t, l.neighbour, server)
	for _, c := range active {
		must.Get(c.dialed.Write([]byte{1}))(t)
		must.Get(c.accepted.Read([]byte{0}))(t)
	}

	l.endStale(Arrival{Addrs: bothVIPs, TakenOver: true})
	if stale[0].isEnded(t, short) {
		t.Fatal("an idle connection was reset although StaleBefore is zero, want it to continue")
	}
	for _, c := range stale {
		nstest.Eventually(t, "the client of a stale socket is reset", func() bool {
			l.endStale(Arrival{Addrs: bothVIPs, TakenOver: true, StaleBefore: takenOverAt})
			return c.isEnded(t, short)
		})
	}
	checkAlive(t, "a new connection", fresh...)
	checkAlive(t, "an old connection that has received data since the takeover", active...)
	checkAlive(t, "a connection that does not use a VIP", unrelated)
}

// TestLocalClientsOfPreviousOwnerAreReset moves the VIPs from the neighbour to the host. The
// clients only receive, so they would otherwise wait forever.
func TestLocalClientsOfPreviousOwnerAreReset(t *testing.T) {
	l := newTakeoverLAN(t)
	l.neighbour.AddAddr(t, "eth0", vip4.String())
	l.neighbour.AddAddr(t, "eth0", vip6.String())
	l.neighbour.WaitForIPv6(t)
	previous := listen(t, l.neighbour, "[::]:0")
	stranded := map[string][]client{"a program": dialAll(t, l.host, previous), "a container": dialAll(t, l.container, previous)}
	unrelated := dial(t, l.host, previous, ip("192.0.2.9"))
	translated := dial(t, l.host, listen(t, l.container, ":7"), vip4.Addr())
	command(t, l.neighbour, "ip", "addr del "+vip4.String()+" dev eth0")
	command(t, l.neighbour, "ip", "addr del "+vip6.String()+" dev eth0")
	l.addVIPs()
	server := listen(t, l.host, "[::]:0")
	fresh := slices.Concat(dialAll(t, l.host, server), dialAll(t, l.container, server))

	l.endStale(Arrival{Addrs: bothVIPs, TakenOver: true})
	for name, clients := range stranded {
		for _, c := range clients {
			if !c.isEnded(t, long) {
				t.Errorf("the connection of %s to the previous owner of %s is still open, want it reset",
					name, c.dialed.RemoteAddr())
			}
		}
	}
	checkAlive(t, "a new local connection", fresh...)
	checkAlive(t, "a connection that NAT directs to a container", translated)
	checkAlive(t, "a connection that does not use a VIP", unrelated)
}

// TestOldEntriesOfVIPAreDeleted checks the conntrack entries from an earlier time as the owner. A
// firewall would drop the packets of a later connection with the same ports as invalid.
func TestOldEntriesOfVIPAreDeleted(t *testing.T) {
	l := newTakeoverLAN(t)
	l.addVIPs()
	server := listen(t, l.host, "[::]:0")
	ended := dial(t, l.neighbour, server, vip6.Addr())
	command(t, l.host, "nft", "table inet mute { chain o { type filter hook output priority -300; tcp flags & rst == rst drop; }; }")
	must.Get(ResetConnections(l.k, bothVIPs))(t)
	dial(t, l.neighbour, server, vip4.Addr())
	client6 := ended.dialed.LocalAddr().(*net.TCPAddr).IP.String()
	if !l.isTracked(client6, "2001:db8::200") {
		t.Fatal("the ended connection has no conntrack entry, want one as a precondition of the test")
	}
	l.endStale(Arrival{Addrs: bothVIPs})
	if ended, open := l.isTracked(client6, "2001:db8::200"), l.isTracked("192.0.2.9", "192.0.2.200"); ended || !open {
		t.Errorf("the ended connection is tracked: %t, the open one: %t; want false and true", ended, open)
	}
}

func TestStaleNATIsDeletedOnRequest(t *testing.T) {
	l := newTakeoverLAN(t)
	l.addVIPs()
	published := listen(t, l.container, ":7")
	dial(t, l.neighbour, published, vip4.Addr())
	dial(t, l.host, published, vip4.Addr())
	for _, staleNAT := range []bool{false, true} {
		l.endStale(Arrival{Addrs: bothVIPs, TakenOver: true, StaleNAT: staleNAT})
		remote := l.isTracked("192.0.2.9", "192.0.2.200")
		local := l.isTracked("192.0.2.1", "192.0.2.200")
		if remote == staleNAT || !local {
			t.Errorf("with StaleNAT = %t, the remote client is tracked: %t, the local one: %t; want %t and true",
				staleNAT, remote, local, !staleNAT)
		}
	}
}

// TestStandbyFlowsAreTranslatedAfterTakeover makes the host a NAT gateway for its neighbour. As a
// standby it has forwarded some packets without NAT.
func TestStandbyFlowsAreTranslatedAfterTakeover(t *testing.T) {
	const outside, uplinkRouter, elsewhere = "203.0.113.77", "203.0.113.1", "198.51.100.99"
	l := newTakeoverLAN(t)
	wan := nstest.New(t)
	nstest.Connect(t, l.host, "wan", wan, "eth0")
	wan.AddAddr(t, "eth0", uplinkRouter+"/30")
	wan.AddAddr(t, "lo", outside+"/32")
	command(t, l.host, "nft", "add rule inet t post oifname wan masquerade")
	command(t, l.host, "ip", "route add default via 192.0.2.50 metric 500") // the owner
	command(t, l.neighbour, "ip", "route add default via 192.0.2.1")
	command(t, l.neighbour, "ip", "route add 203.0.113.0/24 via 192.0.2.1")
	var server, phone *net.UDPConn
	wan.Run(t, func() (err error) {
		server, err = net.ListenUDP("udp4", &net.UDPAddr{Port: 5060})
		return err
	})
	l.neighbour.Run(t, func() (err error) {
		phone, err = net.ListenUDP("udp4", nil)
		return err
	})
	t.Cleanup(func() { server.Close(); phone.Close() })
	send := func(to string) {
		must.Get(phone.WriteToUDPAddrPort([]byte("?"), netip.AddrPortFrom(ip(to), 5060)))(t)
	}
	for _, to := range []string{outside, uplinkRouter, elsewhere, "192.0.2.1"} {
		send(to)
		nstest.Eventually(t, "the standby tracks the flow to "+to, func() bool { return l.isTracked("192.0.2.9", to) })
	}

	wanVIP := netip.MustParsePrefix("203.0.113.2/30")
	l.host.AddAddr(t, "wan", wanVIP.String())
	command(t, l.host, "ip", "route add default via "+uplinkRouter)
	arrival := Arrival{
		Addrs:    []netip.Addr{wanVIP.Addr()},
		Networks: []netip.Prefix{wanVIP},
		Routes:   []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0")},
	}
	l.endStale(arrival)
	for to, want := range map[string]bool{outside: false, uplinkRouter: false, elsewhere: true, "192.0.2.1": true} {
		if got := l.isTracked("192.0.2.9", to); got != want {
			t.Errorf("after the takeover, the flow to %s is tracked: %t, want %t", to, got, want)
		}
	}
	send(outside)
	must.Do(t, server.SetReadDeadline(time.Now().Add(long)))
	if _, from, err := server.ReadFromUDPAddrPort(make([]byte, 1)); err != nil || from.Addr() != wanVIP.Addr() {
		t.Errorf("after the takeover, the flow arrives from %v, with the error %v; want it from %v", from, err, wanVIP.Addr())
	}
	l.endStale(arrival)
	if !l.isTracked("192.0.2.9", outside) {
		t.Error("the entry of a masqueraded flow was deleted, want it left alone")
	}
}

// TestWorkingFlowsKeepTheirEntries checks flows that resemble stale ones. Without its entry, a flow
// is dropped by a stateful firewall, or masqueraded by mistake, if its next packet is a reply.
func TestWorkingFlowsKeepTheirEntries(t *testing.T) {
	l := newTakeoverLAN(t)
	l.addVIPs()
	l.neighbour.AddAddr(t, "lo", "203.0.113.77/32")
	command(t, l.host, "ip", "route add default via 192.0.2.9")
	exchange := func(from, to *nstest.Host, addr string) {
		var client, server *net.UDPConn
		at := net.UDPAddrFromAddrPort(netip.AddrPortFrom(ip(addr), 4500))
		to.Run(t, func() (err error) {
			server, err = net.ListenUDP("udp", at)
			return err
		})
		from.Run(t, func() (err error) {
			client, err = net.DialUDP("udp", nil, at)
			return err
		})
		t.Cleanup(func() { client.Close(); server.Close() })
		must.Do(t, errors.Join(client.SetDeadline(time.Now().Add(long)), server.SetDeadline(time.Now().Add(long))))
		must.Get(client.Write([]byte("?")))(t)
		_, peer, err := server.ReadFromUDPAddrPort(make([]byte, 1))
		must.Do(t, err)
		must.Get(server.WriteToUDPAddrPort([]byte("!"), peer))(t)
		must.Get(client.Read(make([]byte, 1)))(t)
	}
	exchange(l.neighbour, l.host, "192.0.2.200")
	exchange(l.host, l.neighbour, "203.0.113.77")
	l.container.AddAddr(t, "eth0", "fe80::2/64")
	l.container.WaitForIPv6(t)
	onOtherLink := dial(t, l.container, listen(t, l.host, "[::]:0"), ip("fe80::1%eth0"))
	containerAddr := onOtherLink.dialed.LocalAddr().(*net.TCPAddr).IP.String()

	l.endStale(Arrival{
		Addrs:     []netip.Addr{vip4.Addr(), ip("fe80::1%eth0")},
		Routes:    []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0")},
		TakenOver: true,
	})
	for _, flow := range [][2]string{{"192.0.2.9", "192.0.2.200"}, {"192.0.2.1", "203.0.113.77"}, {containerAddr, "fe80::1"}} {
		if !l.isTracked(flow[0], flow[1]) {
			t.Errorf("the entry of the working flow from %s to %s was deleted, want it left alone", flow[0], flow[1])
		}
	}
}
