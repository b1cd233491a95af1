package scenarios

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A service runs behind a VIP on every node. It keeps sending to each client that has ever
// contacted it.
type service struct {
	name        string
	network     string
	port        uint16
	inContainer bool // runs in a container behind the node's NAT
	sendsFirst  bool // sends without being contacted, and the node rewrites its source address to the VIP
}

var services = []service{
	{name: "IPv6 UDP socket", network: "udp6", port: 7101},
	{name: "IPv4 UDP socket", network: "udp4", port: 7102},
	{name: "IPv6 TCP socket", network: "tcp6", port: 7103},
	{name: "IPv4 TCP socket", network: "tcp4", port: 7104},
	{name: "published UDP port", network: "udp4", port: 7105, inContainer: true},
	{name: "published TCP port", network: "tcp4", port: 7106, inContainer: true},
	{name: "container with the VIP as its source", network: "udp4", port: 7107, inContainer: true, sendsFirst: true},
}

func (s service) udp() bool { return strings.HasPrefix(s.network, "udp") }

// vip returns the address at which clients reach the service.
func (s service) vip() netip.AddrPort {
	if strings.HasSuffix(s.network, "6") {
		return netip.AddrPortFrom(lab.VIP6.Addr(), s.port)
	}
	return netip.AddrPortFrom(lab.VIP4.Addr(), s.port)
}

// sendInterval is the time between the messages of each service and client.
const sendInterval = 10 * time.Millisecond

// The addresses of the container and of the node on the link between them. They are the same on
// every node.
const containerAddr, nodeAddr = "172.16.0.2", "172.16.0.1"

// A backend runs all services of one node.
type backend struct {
	node      *lab.Node
	container *lab.Host

	mu     sync.Mutex
	udp    map[uint16]*net.UDPConn
	peers  map[uint16]map[netip.AddrPort]bool // of the UDP services
	conns  map[net.Conn]bool                  // of the TCP services
	rounds int                                // completed rounds of sendLoop
	closed bool
}

// startBackend starts every service on a node. The services run until the test ends.
func startBackend(t *testing.T, n *lab.Node) *backend {
	t.Helper()
	b := &backend{
		node:  n,
		udp:   map[uint16]*net.UDPConn{},
		peers: map[uint16]map[netip.AddrPort]bool{},
		conns: map[net.Conn]bool{},
	}
	b.createContainer(t)
	var wg sync.WaitGroup
	var listeners []io.Closer
	for _, s := range services {
		if s.udp() {
			conn := b.open(t, s).(*net.UDPConn)
			b.udp[s.port] = conn
			b.peers[s.port] = map[netip.AddrPort]bool{}
			listeners = append(listeners, conn)
			wg.Go(func() { b.learnPeers(s.port, conn) })
			continue
		}
		l := b.open(t, s).(*net.TCPListener)
		listeners = append(listeners, l)
		wg.Go(func() { b.accept(l) })
	}
	done := make(chan struct{})
	wg.Go(func() { b.sendLoop(done) })
	t.Cleanup(func() {
		close(done)
		for _, l := range listeners {
			_ = l.Close()
		}
		b.mu.Lock()
		b.closed = true
		b.mu.Unlock()
		b.dropClients()
		wg.Wait()
	})
	return b
}

// createContainer creates a container behind the node, and the node's NAT rules for it.
func (b *backend) createContainer(t *testing.T) {
	t.Helper()
	h := b.node.Host
	b.container = must.Get(h.Lab().AddDetachedHost("box" + h.Name))(t)
	nodeNS := h.Namespace()
	containerNS := b.container.Namespace()
	for _, step := range [][]string{
		{"link", "add", "box", "netns", nodeNS, "type", "veth", "peer", "name", "eth0", "netns", containerNS},
		{"-n", nodeNS, "addr", "add", nodeAddr + "/30", "dev", "box"},
		{"-n", nodeNS, "link", "set", "box", "up"},
		{"-n", containerNS, "addr", "add", containerAddr + "/30", "dev", "eth0"},
		{"-n", containerNS, "link", "set", "eth0", "up"},
		{"-n", containerNS, "route", "add", "default", "via", nodeAddr},
	} {
		must.Do(t, run("ip", step...))
	}
	var in, out strings.Builder
	for _, s := range services {
		l4, _ := strings.CutSuffix(s.network, "4")
		switch {
		case s.sendsFirst:
			fmt.Fprintf(&out, "%s sport %d ip saddr %s snat to %s\n", l4, s.port, containerAddr, lab.VIP4.Addr())
		case s.inContainer:
			fmt.Fprintf(&in, "fib daddr type local ip daddr %s %s dport %d dnat to %s\n",
				lab.VIP4.Addr(), l4, s.port, containerAddr)
		}
	}
	loadNFTables(t, h, fmt.Sprintf(`table ip published {
		chain in { type nat hook prerouting priority -100; %s }
		chain out { type nat hook postrouting priority 100; %s }
	}`, &in, &out))
	must.Do(t, h.Do(enableRouting))
}

// enableRouting makes the calling thread's network namespace forward packets, even through the
// interface on which they arrived, without sending redirects.
func enableRouting() error {
	for key, value := range map[string]string{
		"ipv4/ip_forward": "1", "ipv6/conf/all/forwarding": "1",
		"ipv4/conf/all/rp_filter": "0", "ipv4/conf/eth0/rp_filter": "0",
		"ipv4/conf/all/send_redirects": "0", "ipv4/conf/eth0/send_redirects": "0",
	} {
		if err := os.WriteFile("/proc/sys/net/"+key, []byte(value), 0); err != nil {
			return err
		}
	}
	return nil
}

// open opens a service's socket, either in the container or bound to the VIP. The host need not
// have the VIP.
func (b *backend) open(t *testing.T, s service) (socket io.Closer) {
	t.Helper()
	host := b.node.Host
	at := s.vip()
	if s.inContainer {
		host = b.container
		at = netip.AddrPortFrom(netip.MustParseAddr(containerAddr), s.port)
	}
	free := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		var serr error
		err := c.Control(func(fd uintptr) {
			if at.Addr().Is6() {
				serr = unix.SetsockoptInt(int(fd), unix.SOL_IPV6, unix.IPV6_FREEBIND, 1)
			} else {
				serr = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_FREEBIND, 1)
			}
		})
		return errors.Join(err, serr)
	}}
	must.Do(t, host.Do(func() (err error) {
		if s.udp() {
			socket, err = free.ListenPacket(context.Background(), s.network, at.String())
		} else {
			socket, err = free.Listen(context.Background(), s.network, at.String())
		}
		return err
	}))
	return socket
}

// learnPeers adds every sender to a UDP service's peers.
func (b *backend) learnPeers(port uint16, conn *net.UDPConn) {
	for buf := make([]byte, 64); ; {
		_, from, err := conn.ReadFromUDPAddrPort(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil {
			b.addPeer(port, from)
		}
	}
}

// addPeer makes a UDP service send to the given address from now on.
func (b *backend) addPeer(port uint16, to netip.AddrPort) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.peers[port][to] = true
}

func (b *backend) accept(l *net.TCPListener) {
	for {
		conn, err := l.AcceptTCP()
		if err != nil {
			return
		}
		_ = conn.SetLinger(0)
		b.mu.Lock()
		if b.closed {
			_ = conn.Close()
		} else {
			b.conns[conn] = true
		}
		b.mu.Unlock()
	}
}

// sendLoop sends the node's name to all peers and connections every sendInterval.
func (b *backend) sendLoop(done <-chan struct{}) {
	tick := time.NewTicker(sendInterval)
	defer tick.Stop()
	for {
		select {
		case <-done:
			return
		case <-tick.C:
		}
		b.mu.Lock()
		for port, peers := range b.peers {
			// Sending fails while the host lacks the VIP. The next round tries again.
			for to := range peers {
				_, _ = b.udp[port].WriteToUDPAddrPort([]byte(b.node.Name), to)
			}
		}
		for conn := range b.conns {
			_ = conn.SetWriteDeadline(time.Now().Add(sendInterval))
			if _, err := conn.Write([]byte(b.node.Name)); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
				_ = conn.Close()
				delete(b.conns, conn)
			}
		}
		b.rounds++
		b.mu.Unlock()
	}
}

// roundsSent returns the number of rounds that sendLoop has completed.
func (b *backend) roundsSent() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.rounds
}

// dropClients closes all connections and forgets all UDP peers.
func (b *backend) dropClients() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, peers := range b.peers {
		clear(peers)
	}
	for conn := range b.conns {
		_ = conn.Close()
	}
	clear(b.conns)
}
