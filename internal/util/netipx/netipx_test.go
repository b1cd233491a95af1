package netipx

import (
	"fmt"
	"net/netip"
	"testing"
)

func TestReservedAddrs(t *testing.T) {
	const none = "invalid IP"
	for prefix, want := range map[string]string{
		"10.0.0.7/24":     "10.0.0.0 10.0.0.255",
		"10.0.0.5/30":     "10.0.0.4 10.0.0.7",
		"10.0.0.4/31":     none + " " + none,
		"10.0.0.4/32":     none + " " + none,
		"2001:db8::7/64":  "2001:db8:: " + none,
		"2001:db8::/127":  none + " " + none,
		"2001:db8::7/128": none + " " + none,
	} {
		if got := fmt.Sprint(ReservedAddrs(netip.MustParsePrefix(prefix))); got != want {
			t.Errorf("ReservedAddrs(%s) = %s, want %s", prefix, got, want)
		}
	}
}
