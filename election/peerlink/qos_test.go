package peerlink

import (
	"net"
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestConnectionsAreNetworkControl checks the DSCP and the priority at both ends of a connection.
func TestConnectionsAreNetworkControl(t *testing.T) {
	network := &hostTCP{dialer: net.Dialer{Control: setSocketOptions}}
	listener := must.Get(network.Listen(netip.MustParseAddrPort("127.0.0.1:0")))(t)
	defer listener.Close()
	dialed := must.Get(network.Dial(t.Context(), listener.Addr().(*net.TCPAddr).AddrPort()))(t)
	defer dialed.Close()
	accepted := must.Get(listener.Accept())(t)
	defer accepted.Close()
	for name, conn := range map[string]net.Conn{"dialed": dialed, "accepted": accepted} {
		raw := must.Get(conn.(*net.TCPConn).SyscallConn())(t)
		must.Do(t, raw.Control(func(fd uintptr) {
			tos := must.Get(unix.GetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_TOS))(t)
			priority := must.Get(unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PRIORITY))(t)
			if tos != 0xc0 || priority != 6 {
				t.Errorf("%s connection has TOS %#x and priority %d, want 0xc0 (CS6) and 6", name, tos, priority)
			}
		}))
	}
}
