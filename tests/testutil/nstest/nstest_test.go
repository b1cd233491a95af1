package nstest

import (
	"net/netip"
	"slices"
	"testing"
	"time"
)

// TestAddressIsUsableAtOnce checks that the first packet after AddAddr gets a reply.
func TestAddressIsUsableAtOnce(t *testing.T) {
	client := New(t)
	server := New(t)
	Connect(t, client, "eth0", server, "eth0")
	conn := client.ListenPacket(t, "eth0")
	mac := client.MAC(t, "eth0")
	for _, prefix := range []string{"192.0.2.1/24", "2001:db8::1/64"} {
		addr := netip.MustParsePrefix(prefix).Addr()
		if replier, ok := ProbeAddr(t, conn, mac, addr, time.Nanosecond); ok || replier != nil {
			t.Errorf("ProbeAddr got a reply from %s for %s before the address was added, want none", replier, addr)
		}
		server.AddAddr(t, "eth0", prefix)
		if !server.CanReach(t, addr, QuietPeriod) {
			t.Errorf("CanReach(%s) = false right after AddAddr, want true", addr)
		}
		if replier, _ := ProbeAddr(t, conn, mac, addr, LongTimeout); !slices.Equal(replier, server.MAC(t, "eth0")) {
			t.Errorf("ProbeAddr got a reply from %q for %s, want the server's MAC address", replier, addr)
		}
	}
}
