package traffic

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl/kernel"
)

// TestEndNATConnections checks that a container behind a published port can no longer send from a
// released VIP. Connections through another VIP and forwarded connections must keep working.
func TestEndNATConnections(t *testing.T) {
	k, host, neighbour := newLAN(t)
	if n, err := EndConnections(k, []netip.Addr{vip4.Addr(), vip6.Addr()}, lanOnly(t, k)); err != nil || n != 0 {
		t.Fatalf("EndConnections() without connections = %d, %v; want 0, nil", n, err)
	}
	if _, err := exec.LookPath("nft"); err != nil {
		t.Skip("this test needs nft for NAT; run: apt-get install nftables")
	}
	container := nstest.New(t)
	nstest.Connect(t, host, "box", container, "eth0")
	addHostAddrs(t, host, "1")
	addHostAddrs(t, neighbour, "9")
	other4 := netip.MustParsePrefix("192.0.2.201/24")
	other6 := netip.MustParsePrefix("2001:db8::201/64")
	addVIPs(t, k, vip4, vip6, other4, other6)
	host.WaitForIPv6(t)
	for _, a := range []struct{ container, host string }{
		{"198.51.100.2/24", "198.51.100.1/24"},
		{"2001:db8:b::2/64", "2001:db8:b::1/64"},
	} {
		container.AddAddr(t, "eth0", a.container)
		host.AddAddr(t, "box", a.host)
	}
	host.AddAddr(t, "box", "fe80::1/64") // needed to resolve neighbours for forwarded packets
	command(t, container, "ip", "route add default via 198.51.100.1")
	command(t, container, "ip", "-6 route add default via 2001:db8:b::1")
	host.Run(t, func() error {
		if err := os.WriteFile("/proc/sys/net/ipv6/conf/all/forwarding", []byte("1"), 0); err != nil {
			return err
		}
		return os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0)
	})
	command(t, host, "nft", `table inet published { chain incoming { type nat hook prerouting priority -100
		ip daddr { 192.0.2.200, 192.0.2.201 } udp dport 7 dnat ip to 198.51.100.2
		ip6 daddr { 2001:db8::200, 2001:db8::201 } udp dport 7 dnat ip6 to 2001:db8:b::2
	}; }`)

	var server *net.UDPConn
	container.Run(t, func() (err error) {
		server, err = net.ListenUDP("udp", &net.UDPAddr{Port: 7})
		return err
	})
	t.Cleanup(func() { server.Close() })
	clients := map[netip.Addr]*net.UDPConn{}
	peers := map[netip.Addr]netip.AddrPort{}
	for _, a := range []netip.Addr{vip4.Addr(), vip6.Addr(), other4.Addr(), other6.Addr(), ip("198.51.100.2")} {
		if a == ip("198.51.100.2") { // the container's own address, reached without NAT
			command(t, neighbour, "ip", "route add 198.51.100.0/24 via 192.0.2.1")
		}
		neighbour.Run(t, func() (err error) {
			clients[a], err = net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(a, 7)))
			return err
		})
		t.Cleanup(func() { clients[a].Close() })
		must.Get(clients[a].Write([]byte("?")))(t)
		_ = server.SetReadDeadline(time.Now().Add(long))
		_, from, err := server.ReadFromUDPAddrPort(make([]byte, 9))
		if err != nil {
			t.Fatalf("the container received no datagram sent to %s: %v; want it forwarded", a, err)
		}
		peers[a] = from
	}
	// reachesClient reports whether the container can still reach the client from the address a.
	// The client's socket is connected, so it drops datagrams from other sources.
	reachesClient := func(a netip.Addr, within time.Duration) bool {
		must.Get(server.WriteToUDPAddrPort([]byte("!"), peers[a]))(t)
		_ = clients[a].SetReadDeadline(time.Now().Add(within))
		_, err := clients[a].Read(make([]byte, 9))
		return err == nil
	}
	for a := range clients {
		if !reachesClient(a, long) {
			t.Fatalf("before EndConnections, the client receives no reply from %s, want one", a)
		}
	}
	leaving := []netip.Addr{vip4.Addr(), vip6.Addr(), ip("198.51.100.2")}
	if n, err := EndConnections(k, leaving, func(int) bool { return false }); err != nil || n != 0 {
		t.Errorf("EndConnections() with no uplinks = %d, %v; want 0, nil", n, err)
	}
	if n, err := EndConnections(k, leaving, lanOnly(t, k)); err != nil || n != 2 {
		t.Errorf("EndConnections() = %d, %v; want 2, the NAT connections of the two VIPs", n, err)
	}
	for a := range clients {
		gone := a == vip4.Addr() || a == vip6.Addr()
		wait := long
		if gone {
			wait = short
		}
		if reachesClient(a, wait) == gone {
			t.Errorf("after EndConnections, the client receives replies from %s: %v, want %v", a, gone, !gone)
		}
	}
}

// TestFollow moves a VIP from a host to its neighbor and back. Both run a service on the VIP, the
// first host in a container with a published port. A program on the host and another container send
// requests throughout, each from a single socket.
func TestFollow(t *testing.T) {
	k, host, neighbour := newLAN(t)
	if _, err := exec.LookPath("nft"); err != nil {
		t.Skip("this test needs nft for NAT; run: apt-get install nftables")
	}
	addHostAddrs(t, host, "1")
	addHostAddrs(t, neighbour, "9")
	container := nstest.New(t)
	guest := nstest.New(t)
	for i, h := range []*nstest.Host{container, guest} {
		link := []string{"box", "guest"}[i]
		net := []string{"198.51.100.", "203.0.113."}[i]
		nstest.Connect(t, host, link, h, "eth0")
		h.AddAddr(t, "eth0", net+"2/24")
		host.AddAddr(t, link, net+"1/24")
		command(t, h, "ip", "route add default via "+net+"1")
	}
	host.Run(t, func() error { return os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0) })
	command(t, host, "nft", `table ip published {
		chain incoming { type nat hook prerouting priority -100; fib daddr type local meta l4proto { tcp, udp } th dport 7 dnat to 198.51.100.2; }
		chain outgoing { type nat hook output priority -100; fib daddr type local meta l4proto { tcp, udp } th dport 7 dnat to 198.51.100.2; }
		chain post { type nat hook postrouting priority 100; ip saddr 203.0.113.0/24 oifname eth0 masquerade; }
	}`)
	neighbour.Run(t, func() error { return os.WriteFile("/proc/sys/net/ipv4/ip_nonlocal_bind", []byte("1"), 0) })
	for name, at := range map[string]struct {
		*nstest.Host
		addr netip.Addr
	}{"host": {container, ip("198.51.100.2")}, "neighbour": {neighbour, vip4.Addr()}} {
		var udp *net.UDPConn
		at.Run(t, func() (err error) {
			udp, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(at.addr, 7)))
			return err
		})
		t.Cleanup(func() { udp.Close() })
		go func() {
			for b := make([]byte, 9); ; {
				_, from, err := udp.ReadFromUDPAddrPort(b)
				if err != nil {
					return
				}
				_, _ = udp.WriteToUDPAddrPort([]byte(name), from)
			}
		}()
	}
	tcp := listen(t, container, ":7")
	address := vip4.String()
	command(t, host, "ip", "addr add "+address+" dev eth0")
	long := dial(t, host, tcp, vip4.Addr())
	clients := map[string]*net.UDPConn{}
	for name, h := range map[string]*nstest.Host{"a program": host, "a container": guest} {
		h.Run(t, func() (err error) {
			clients[name], err = net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(vip4.Addr(), 7)))
			return err
		})
		t.Cleanup(func() { clients[name].Close() })
	}
	respondent := func(name string) string {
		b := make([]byte, 9)
		_, _ = clients[name].Write([]byte("?"))
		_ = clients[name].SetReadDeadline(time.Now().Add(short))
		n, _ := clients[name].Read(b)
		return string(b[:n])
	}
	for _, owner := range []string{"host", "neighbour", "host"} {
		if owner == "neighbour" {
			command(t, host, "ip", "addr del "+address+" dev eth0")
			command(t, neighbour, "ip", "addr add "+address+" dev eth0")
		} else {
			command(t, neighbour, "ip", "addr flush to "+vip4.Addr().String())
			command(t, host, "ip", "addr replace "+address+" dev eth0")
		}
		for name := range clients {
			if got := respondent(name); got == owner && owner == "neighbour" {
				t.Errorf("%s reached the %s before DeleteStaleConntrack, want a stale NAT entry as a precondition of the test",
					name, got)
			}
		}
		must.Do(t, DeleteStaleConntrack(k, []netip.Addr{vip4.Addr()}, lanOnly(t, k)))
		if owner == "neighbour" { // the new owner does not know the connection
			nstest.Eventually(t, "the TCP connection of a program is reset", func() bool {
				_, err := long.dialed.Write([]byte("?"))
				return errors.Is(err, unix.ECONNRESET) || errors.Is(err, unix.EPIPE)
			})
		}
		for name := range clients {
			nstest.Eventually(t, name+" gets replies from the "+owner, func() bool { return respondent(name) == owner })
		}
	}
}

// lanOnly returns an isUplink function that is true only for eth0.
func lanOnly(t *testing.T, k *kernel.Kernel) func(int) bool {
	t.Helper()
	eth0 := must.Get(k.Link("eth0"))(t)
	return func(device int) bool { return device == eth0.Index }
}

// command runs a program on a host. args is split at spaces, except for nft, which gets it whole.
func command(t *testing.T, h *nstest.Host, name, args string) {
	t.Helper()
	cmd := exec.Command(name, strings.Fields(args)...)
	if name == "nft" {
		cmd = exec.Command(name, args)
	}
	var out strings.Builder
	cmd.Stdout = &out
	cmd.Stderr = &out
	h.Run(t, cmd.Start)
	if err := cmd.Wait(); err != nil {
		t.Fatalf("setup command %s %s failed: %v: %s", name, args, err, &out)
	}
}

// TestEndUDP checks that a connected UDP socket gets an error, and that other sockets keep working.
func TestEndUDP(t *testing.T) {
	k, host, neighbour := newLAN(t)
	addHostAddrs(t, host, "1")
	addHostAddrs(t, neighbour, "9")
	addVIPs(t, k, vip4, vip6)
	var peers *net.UDPConn // a listener, so that datagrams cause no ICMP errors
	neighbour.Run(t, func() (err error) {
		peers, err = net.ListenUDP("udp", &net.UDPAddr{Port: 7})
		return err
	})
	t.Cleanup(func() { peers.Close() })
	newSender := func(from, to string, connected bool) func() error {
		var conn *net.UDPConn
		peer := &net.UDPAddr{IP: net.ParseIP(to), Port: 7}
		host.Run(t, func() (err error) {
			if connected {
				conn, err = net.DialUDP("udp", &net.UDPAddr{IP: net.ParseIP(from)}, peer)
			} else {
				conn, err = net.ListenUDP("udp", &net.UDPAddr{IP: net.ParseIP(from)})
			}
			return err
		})
		t.Cleanup(func() { conn.Close() })
		return func() (err error) {
			for range 2 { // the first write may return an earlier pending error
				if connected {
					_, err = conn.Write([]byte("?"))
				} else {
					_, err = conn.WriteToUDP([]byte("?"), peer)
				}
			}
			return err
		}
	}
	leaving := []func() error{newSender("192.0.2.200", "192.0.2.9", true), newSender("2001:db8::200", "2001:db8::9", true)}
	staying := []func() error{
		newSender("192.0.2.1", "192.0.2.9", true), newSender("2001:db8::1", "2001:db8::9", true),
		newSender("192.0.2.200", "192.0.2.9", false), newSender("2001:db8::200", "2001:db8::9", false),
	}
	if n, err := EndConnections(k, []netip.Addr{vip4.Addr(), vip6.Addr()}, lanOnly(t, k)); err != nil ||
		n != len(leaving) {
		t.Fatalf("EndConnections() = %d, %v; want %d, the connected sockets of the VIPs", n, err, len(leaving))
	}
	for i, send := range leaving {
		if send() == nil {
			t.Errorf("write on the VIP's connected socket %d after EndConnections = nil, want an error", i)
		}
	}
	for i, send := range staying {
		if err := send(); err != nil {
			t.Errorf("write on the unaffected socket %d after EndConnections = %v, want nil", i, err)
		}
	}
}
