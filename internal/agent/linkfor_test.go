package agent

import (
	"errors"
	"net/netip"
	"testing"

	"github.com/quorate/quorate/vipctl"
)

var errNoIPv6 = errors.New("IPv6 is disabled")

// A hostWithoutIPv6 has no addresses of its own, and IPv6 is disabled on its interfaces.
type hostWithoutIPv6 struct{ Nop }

func (hostWithoutIPv6) LinkFor(netip.Addr, string) (string, error) {
	return "", errors.New("no subnet contains the address")
}

func (hostWithoutIPv6) LinkByName(name string, addr netip.Addr) (string, error) {
	if addr.Is6() {
		return "", errNoIPv6
	}
	return name, nil
}

// A VIP stays on its interface when the host loses its own address there, but only if the interface
// can still carry the VIP.
func TestLinkForAfterIPv6IsDisabled(t *testing.T) {
	links := newLinkLookups(hostWithoutIPv6{})
	for _, tt := range []struct {
		vip     string
		vmac    bool
		wantErr error
	}{
		{"10.0.0.200/24", false, nil},
		{"2001:db8::200/64", false, errNoIPv6},
		{"2001:db8::200/64", true, nil},
	} {
		vip := netip.MustParsePrefix(tt.vip)
		link, _, err := links.forAddr(vip.Addr(), []vipctl.Address{{Link: "eth0", Prefix: vip}}, tt.vmac)
		if !errors.Is(err, tt.wantErr) || (link == "eth0") != (tt.wantErr == nil) {
			t.Errorf("forAddr(%s, vmac %t) = %q, %v; want the error %v, and eth0 only if that is nil",
				vip, tt.vmac, link, err, tt.wantErr)
		}
	}
}
