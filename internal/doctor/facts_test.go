package doctor

import "testing"

// TestSharesLAN: one link-local address is the gateway of several LANs, whose devices need not hear
// each other.
func TestSharesLAN(t *testing.T) {
	on := func(name string, serves ...string) Interface { return Interface{Name: name, VIPs: serves} }
	for name, c := range map[string]struct {
		a, b Interface
		want bool
	}{
		"an address on devices of two names": {on("eth0", "10.0.0.1", "fe80::1"), on("ens3", "10.0.0.1"), true},
		"a link-local one on the same LAN":   {on("red", "fe80::1"), on("red", "fe80::1"), true},
		"a link-local one on another LAN":    {on("red", "fe80::1"), on("blue", "fe80::1"), false},
		"two networks with one link-local router": {on("red", "fe80::1", "10.0.1.1"), on("blue", "fe80::1", "10.0.2.1"),
			false},
	} {
		if got := c.a.SharesLAN(c.b); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
