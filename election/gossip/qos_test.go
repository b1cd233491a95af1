package gossip

import (
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestDatagramsAreNetworkControl checks the DSCP and the priority of the UDP port.
func TestDatagramsAreNetworkControl(t *testing.T) {
	conn := must.Get(ListenUDP(netip.MustParseAddrPort("127.0.0.1:0")))(t)
	defer conn.Close()
	must.Do(t, conn.(*udpPort).control(func(fd int) error {
		tos := must.Get(unix.GetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_TOS))(t)
		priority := must.Get(unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PRIORITY))(t)
		if tos != 0xc0 || priority != 6 {
			t.Errorf("UDP socket has TOS %#x and priority %d, want 0xc0 (CS6) and 6", tos, priority)
		}
		return nil
	}))
}
