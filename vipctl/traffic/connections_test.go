package traffic

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// TestSweepResetsLocalClients checks that a program on this host learns that its connection to a
// VIP has ended even if the RST is lost, and that its other connections are not affected.
func TestSweepResetsLocalClients(t *testing.T) {
	k, host, neighbour := newLAN(t)
	addHostAddrs(t, host, "1")
	addHostAddrs(t, neighbour, "9")
	addVIPs(t, k, vip4)
	l := listen(t, host, "[::]:0")
	local := dial(t, host, l, vip4.Addr())
	remote := dial(t, neighbour, l, vip4.Addr())
	own := local.dialed.LocalAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()
	if own == vip4.Addr() {
		t.Fatal("the local client's source is the VIP, want the host's own address as a precondition of the test")
	}
	unrelated := dial(t, host, l, own)
	host.Run(t, exec.Command("nft",
		"table inet t { chain o { type filter hook output priority 0; tcp flags & rst == rst drop; }; }").Run)

	must.Do(t, SweepSockets(k, []netip.Addr{vip4.Addr()}, lanOnly(t, k), func(Conn) bool { return true }))
	must.Do(t, local.dialed.SetReadDeadline(time.Now().Add(long)))
	if _, err := local.dialed.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the local client's read returned %v, want an aborted connection", err)
	}
	if !remote.alive(t) || !unrelated.alive(t) {
		t.Error("an unrelated connection was reset by SweepSockets, want the remote client and the non-VIP connection kept")
	}
}

// TestSweepIsBounded checks that the time limit also ends the calls of keep, which look up routes.
func TestSweepIsBounded(t *testing.T) {
	k, host, neighbour := newLAN(t)
	addHostAddrs(t, host, "1")
	addHostAddrs(t, neighbour, "9")
	addVIPs(t, k, vip4)
	l := listen(t, host, "[::]:0")
	const many = 450 // more than one netlink datagram describes
	for range many {
		dial(t, neighbour, l, vip4.Addr())
	}
	visited := 0
	err := SweepSocketsWithin(k, []netip.Addr{vip4.Addr()}, 0, lanOnly(t, k), func(Conn) bool {
		visited++
		return true
	})
	if !errors.Is(err, rtnetlink.ErrTooSlow) || visited == 0 || visited == many {
		t.Errorf("SweepSocketsWithin(%d connections, no time) visited %d and returned %v; want some, and ErrTooSlow",
			many, visited, err)
	}
}
