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
			t.Errorf("%s replied for %s before it was added", replier, addr)
		}
		server.AddAddr(t, "eth0", prefix)
		if !server.CanReach(t, addr, QuietPeriod) {
			t.Errorf("%s is unreachable right after AddAddr", addr)
		}
		if replier, _ := ProbeAddr(t, conn, mac, addr, LongTimeout); !slices.Equal(replier, server.MAC(t, "eth0")) {
			t.Errorf("%q replied for %s, want the server", replier, addr)
		}
	}
}
