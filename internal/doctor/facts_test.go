package doctor

import "testing"

// TestSharesLAN checks that a link-local VIP, which can be the gateway of several separate LANs,
// does not by itself place two interfaces on the same LAN.
func TestSharesLAN(t *testing.T) {
	iface := func(name string, vips ...string) Interface { return Interface{Name: name, VIPs: vips} }
	for name, c := range map[string]struct {
		a, b Interface
		want bool
	}{
		"same VIP on interfaces with different names": {iface("eth0", "10.0.0.1", "fe80::1"), iface("ens3", "10.0.0.1"), true},
		"link-local VIP on the same LAN":              {iface("red", "fe80::1"), iface("red", "fe80::1"), true},
		"link-local VIP on another LAN":               {iface("red", "fe80::1"), iface("blue", "fe80::1"), false},
		"two networks with one link-local router": {iface("red", "fe80::1", "10.0.1.1"), iface("blue", "fe80::1", "10.0.2.1"),
			false},
	} {
		if got := c.a.SharesLAN(c.b); got != c.want {
			t.Errorf("SharesLAN(%s) = %v, want %v", name, got, c.want)
		}
	}
}
