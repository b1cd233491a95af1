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

// A client holds both ends of a TCP connection.
type client struct {
	dialed, accepted net.Conn
}

// alive reports whether a byte gets through to the client.
func (c client) alive(t *testing.T) bool {
	t.Helper()
	_, writeErr := c.accepted.Write([]byte{1})
	must.Do(t, c.dialed.SetReadDeadline(time.Now().Add(long)))
	_, err := io.ReadFull(c.dialed, make([]byte, 1))
	if errors.Is(err, unix.ECONNRESET) {
		return false
	}
	if err != nil || writeErr != nil {
		t.Fatalf("checking the connection: write error %v, read error %v; want either success or ECONNRESET",
			writeErr, err)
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
		to := netip.AddrPortFrom(addr, uint16(l.Addr().(*net.TCPAddr).Port))
		c.dialed, err = net.DialTimeout("tcp", to.String(), long)
		return err
	})
	var err error
	if c.accepted, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.dialed.Close(); c.accepted.Close() })
	return c
}

// TestResetConnections checks that exactly the connections of the given addresses are reset,
// whichever socket accepted them, and that listening sockets still accept new ones.
func TestResetConnections(t *testing.T) {
	k, host, neighbour := newLAN(t)
	addHostAddrs(t, host, "1")
	addHostAddrs(t, neighbour, "9")
	addVIPs(t, k, vip4, vip6)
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
	// With this many addresses, the kernel's filter matches more than the wanted ones.
	addrs := []netip.Addr{vip4.Addr(), vip6.Addr()}
	for a := ip("192.0.2.3"); len(addrs) < 150; a = a.Next() {
		addrs = append(addrs, a)
	}
	if n, err := ResetConnections(k, addrs); err != nil || n != len(leaving) {
		t.Fatalf("ResetConnections() = %d, %v; want %d, nil", n, err, len(leaving))
	}
	for what, c := range leaving {
		if c.alive(t) {
			t.Errorf("the %s connection to the VIP is alive after ResetConnections, want it reset", what)
		}
	}
	for what, c := range staying {
		if !c.alive(t) {
			t.Errorf("the %s connection to another address was reset, want it alive", what)
		}
	}
	if !dial(t, neighbour, only4, vip4.Addr()).alive(t) {
		t.Error("a new connection after ResetConnections was reset, want the listener to keep working")
	}
	if n, err := ResetConnections(k, []netip.Addr{ip("192.0.2.77")}); err != nil || n != 0 {
		t.Errorf("ResetConnections(IPv4 address without connections) = %d, %v; want 0, nil", n, err)
	}
	if n, err := ResetConnections(k, []netip.Addr{ip("2001:db8::77")}); err != nil || n != 0 {
		t.Errorf("ResetConnections(IPv6 address without connections) = %d, %v; want 0, nil", n, err)
	}
	if n, err := ResetConnections(k, nil); err != nil || n != 0 {
		t.Errorf("ResetConnections(no addresses) = %d, %v; want 0, nil", n, err)
	}
}

// TestResetIsBounded checks that a call whose time has run out resets one batch of connections,
// and reports an error if more remain.
func TestResetIsBounded(t *testing.T) {
	k, host, neighbour := newLAN(t)
	addHostAddrs(t, host, "1")
	addHostAddrs(t, neighbour, "9")
	l := listen(t, host, "[::]:0")
	addrs := []netip.Addr{ip("192.0.2.1")}
	c := dial(t, neighbour, l, addrs[0])
	if n, err := ResetConnectionsWithin(k, addrs, 0); err != nil || n != 1 || c.alive(t) {
		t.Errorf("ResetConnectionsWithin(1 connection, no time) = %d, %v; want it reset", n, err)
	}
	const many = 3 * destroyBatchSize
	for range many {
		dial(t, neighbour, l, addrs[0])
	}
	if n, err := ResetConnectionsWithin(k, addrs, 0); !errors.Is(err, rtnetlink.ErrTooSlow) || n != destroyBatchSize {
		t.Errorf("ResetConnectionsWithin(%d connections, no time) = %d, %v; want %d and ErrTooSlow",
			many, n, err, destroyBatchSize)
	}
	if n, err := ResetConnectionsWithin(k, addrs, time.Hour); err != nil || n != many-destroyBatchSize {
		t.Errorf("ResetConnectionsWithin(the remaining connections, 1h) = %d, %v; want %d and no error",
			n, err, many-destroyBatchSize)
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
		t.Fatalf("coveringNetworks() returned %d networks %v, want 1 to %d", len(nets), nets, maxFilterNetworks)
	}
	for _, a := range addrs {
		in := false
		for _, n := range nets {
			in = in || n.Contains(a)
		}
		if !in {
			t.Errorf("coveringNetworks() = %v, want one that contains %s", nets, a)
		}
	}
	if got := coveringNetworks([]netip.Addr{vip4.Addr(), vip6.Addr()}, 16); len(got) != 2 || !got[0].IsSingleIP() ||
		!got[1].IsSingleIP() {
		t.Errorf("coveringNetworks(two addresses) = %v, want two single-address prefixes", got)
	}
}
