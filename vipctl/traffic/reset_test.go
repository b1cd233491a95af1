package traffic

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// A client is a connection, and the end of it that was accepted.
type client struct {
	here, there net.Conn
}

// alive reports whether a byte gets through to the client.
func (c client) alive(t *testing.T) bool {
	t.Helper()
	_, writeErr := c.there.Write([]byte{1})
	must.Do(t, c.here.SetReadDeadline(time.Now().Add(long)))
	_, err := io.ReadFull(c.here, make([]byte, 1))
	if errors.Is(err, unix.ECONNRESET) {
		return false
	}
	if err != nil || writeErr != nil {
		t.Fatalf("neither alive nor reset: %v, %v", writeErr, err)
	}
	return true
}

// listen opens a listening socket on a host.
func listen(t testing.TB, host *nstest.Host, addr string) *net.TCPListener {
	t.Helper()
	var l net.Listener
	host.Run(t, func() (err error) {
		l, err = net.Listen("tcp", addr)
		return err
	})
	t.Cleanup(func() { l.Close() })
	return l.(*net.TCPListener)
}

// dial connects to an address of a host.
func dial(t testing.TB, from *nstest.Host, l *net.TCPListener, addr netip.Addr) client {
	t.Helper()
	var c client
	from.Run(t, func() (err error) {
		c.here, err = net.DialTimeout("tcp", netip.AddrPortFrom(addr, uint16(l.Addr().(*net.TCPAddr).Port)).String(),
			long)
		return err
	})
	var err error
	if c.there, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.here.Close(); c.there.Close() })
	return c
}

// TestResetConnections checks that exactly the connections of the given addresses are reset,
// whichever socket accepted them, and that listening sockets still accept new ones.
func TestResetConnections(t *testing.T) {
	k, host, neighbour := pair(t)
	number(t, host, "1")
	number(t, neighbour, "9")
	put(t, k, vip4, vip6)
	host.WaitForIPv6(t)
	any6 := listen(t, host, "[::]:0")
	only4 := listen(t, host, vip4.Addr().String()+":0")
	leaving := map[string]client{
		"IPv4":        dial(t, neighbour, only4, vip4.Addr()),
		"IPv4 mapped": dial(t, neighbour, any6, vip4.Addr()),
		"IPv6":        dial(t, neighbour, any6, vip6.Addr()),
	}
	staying := map[string]client{
		"IPv4 mapped": dial(t, neighbour, any6, ip("192.0.2.1")),
		"IPv6":        dial(t, neighbour, any6, ip("2001:db8::1")),
	}
	// Many addresses, so that the filter in the kernel is wider than what is meant.
	addrs := []netip.Addr{vip4.Addr(), vip6.Addr()}
	for a := ip("192.0.2.3"); len(addrs) < 150; a = a.Next() {
		addrs = append(addrs, a)
	}
	if n, err := ResetConnections(k, addrs); err != nil || n != len(leaving) {
		t.Fatalf("reset %d, %v", n, err)
	}
	for what, c := range leaving {
		if c.alive(t) {
			t.Errorf("%s goes on", what)
		}
	}
	for what, c := range staying {
		if !c.alive(t) {
			t.Errorf("%s of another address was reset", what)
		}
	}
	if !dial(t, neighbour, only4, vip4.Addr()).alive(t) {
		t.Error("nobody listens any more")
	}
	if n, err := ResetConnections(k, []netip.Addr{ip("192.0.2.77")}); err != nil || n != 0 {
		t.Errorf("where there are none: %d, %v", n, err)
	}
	if n, err := ResetConnections(k, []netip.Addr{ip("2001:db8::77")}); err != nil || n != 0 {
		t.Errorf("where there are none, with IPv6 alone: %d, %v", n, err)
	}
	if n, err := ResetConnections(k, nil); err != nil || n != 0 {
		t.Errorf("of no address: %d, %v", n, err)
	}
}

// TestResetIsBounded checks that running out of time is reported as an error if there are many
// connections, and that a few connections are reset however late the process is scheduled.
func TestResetIsBounded(t *testing.T) {
	_, host, neighbour := pair(t)
	number(t, host, "1")
	number(t, neighbour, "9")
	l := listen(t, host, "[::]:0")
	addr := ip("192.0.2.1")
	resetLate := func() (int, error) {
		var s *rtnetlink.Conn
		host.Run(t, func() (err error) {
			s, err = rtnetlink.Open(unix.NETLINK_INET_DIAG)
			return err
		})
		defer s.Close()
		return destroyMatching(s, tcpConnections, map[netip.Addr][]int{addr: nil}, time.Now().Add(-time.Second))
	}
	c := dial(t, neighbour, l, addr)
	if n, err := resetLate(); err != nil || n != 1 || c.alive(t) {
		t.Errorf("reset %d connections, %v; want the only one", n, err)
	}
	for range 129 {
		c = dial(t, neighbour, l, addr)
	}
	if n, err := resetLate(); !errors.Is(err, errTooSlow) || n != 0 {
		t.Errorf("reset %d connections, %v; want none and a timeout", n, err)
	}
	if !c.alive(t) {
		t.Error("a connection was reset after the deadline")
	}
}

func TestCoveringNetworks(t *testing.T) {
	var addrs []netip.Addr
	for a := ip("10.0.3.0"); len(addrs) < 1000; a = a.Next() {
		addrs = append(addrs, a)
	}
	addrs = append(addrs, ip("192.0.2.200"))
	nets := coveringNetworks(addrs, maxFilterNetworks)
	if len(nets) == 0 || len(nets) > maxFilterNetworks {
		t.Fatalf("%d networks: %v", len(nets), nets)
	}
	for _, a := range addrs {
		in := false
		for _, n := range nets {
			in = in || n.Contains(a)
		}
		if !in {
			t.Errorf("%s is in none of %v", a, nets)
		}
	}
	if got := coveringNetworks([]netip.Addr{vip4.Addr(), vip6.Addr()}, 16); len(got) != 2 || !got[0].IsSingleIP() ||
		!got[1].IsSingleIP() {
		t.Errorf("of two: %v", got)
	}
}
