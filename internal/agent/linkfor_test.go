package agent

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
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
		served  bool
		wantErr error
	}{
		{"10.0.0.200/24", false, false, nil},
		{"2001:db8::200/64", false, false, errNoIPv6},
		{"2001:db8::200/64", true, false, nil},
		{"2001:db8::200/64", false, true, nil}, // the repair of the address decides
	} {
		vip := netip.MustParsePrefix(tt.vip)
		e := &core.ResolveLinks{
			Group:    fsm.Group{VMAC: tt.vmac},
			Current:  []vipctl.Address{{Link: "eth0", Prefix: vip}},
			IsServed: tt.served,
		}
		link, _, err := links.forVIP(e, vip.Addr())
		if !errors.Is(err, tt.wantErr) || (link == "eth0") != (tt.wantErr == nil) {
			t.Errorf("forVIP(%s, vmac %t, served %t) = %q, %v; want the error %v, and eth0 only if that is nil",
				vip, tt.vmac, tt.served, link, err, tt.wantErr)
		}
	}
}

// hostWithoutPrefix has the subnets 10.0.N.0/24 on ethN, and has received no router advertisement.
type hostWithoutPrefix struct{ hostWithoutIPv6 }

func (hostWithoutPrefix) LinkFor(addr netip.Addr, _ string) (string, error) {
	if addr.Is6() {
		return "", vipctl.ErrNoSubnet
	}
	return fmt.Sprint("eth", addr.As4()[2]), nil
}

func (hostWithoutPrefix) LinkByName(name string, _ netip.Addr) (string, error) { return name, nil }

func TestIPv6VIPFollowsIPv4VIPs(t *testing.T) {
	vip := netip.MustParsePrefix("2001:db8::200/64")
	for want, others := range map[string][]string{
		"eth1": {"10.0.1.200/24", "10.0.1.201/24"},
		"":     {"10.0.1.200/24", "10.0.2.200/24"},
	} {
		e := &core.ResolveLinks{Group: fsm.Group{Addresses: []netip.Prefix{vip}}}
		for _, text := range others {
			e.Group.Addresses = append(e.Group.Addresses, netip.MustParsePrefix(text))
		}
		link, keptErr, err := newLinkLookups(hostWithoutPrefix{}).forVIP(e, vip.Addr())
		if link != want || !errors.Is(cmp.Or(keptErr, err), vipctl.ErrNoSubnet) || (err == nil) != (want != "") {
			t.Errorf("forVIP() beside %v = %q, %v, %v; want %q, and the missing subnet as a warning or else an error",
				others, link, keptErr, err, want)
		}
	}
}

// A lookupCounter counts the calls of LinkFor.
type lookupCounter struct {
	hostWithoutPrefix
	calls *int
}

func (h lookupCounter) LinkFor(addr netip.Addr, current string) (string, error) {
	*h.calls++
	return h.hostWithoutPrefix.LinkFor(addr, current)
}

func TestIPv6VIPsShareTheLookupOfIPv4VIPs(t *testing.T) {
	const perFamily = 100
	e := &core.ResolveLinks{}
	for i := range perFamily {
		e.Group.Addresses = append(e.Group.Addresses,
			netip.MustParsePrefix(fmt.Sprintf("10.0.1.%d/24", i+1)), netip.MustParsePrefix(fmt.Sprintf("2001:db8::%d/64", i+1)))
	}
	var calls int
	links := newLinkLookups(lookupCounter{calls: &calls})
	for _, p := range e.Group.Addresses {
		if link, _, err := links.forVIP(e, p.Addr()); link != "eth1" {
			t.Fatalf("forVIP(%s) = %q, %v; want eth1", p, link, err)
		}
	}
	if limit := 3 * perFamily; calls > limit {
		t.Errorf("%d VIPs took %d calls of LinkFor, want at most %d", 2*perFamily, calls, limit)
	}
}
