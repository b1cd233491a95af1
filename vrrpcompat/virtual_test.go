package vrrpcompat

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

var (
	localAddr  = netip.MustParseAddr("192.0.2.5")
	lowAddr    = netip.MustParseAddr("192.0.2.4")
	highAddr   = netip.MustParseAddr("192.0.2.130") // lower than localAddr if bytes are compared as signed
	localAddr6 = netip.MustParseAddr("fe80::5")
	highAddr6  = netip.MustParseAddr("fe80::8000:0:0:0")
)

// virtual3 and virtual2 return virtual router 7 with a 1 s interval, in version 3 and 2.
func virtual3() VirtualRouter {
	return VirtualRouter{
		VRID:      7,
		Family:    IPv4,
		Version:   V3,
		Interval:  100,
		Addresses: addrs("192.0.2.10", "192.0.2.11"),
	}
}

func virtual2() VirtualRouter {
	v := virtual3()
	v.Version = V2
	return v
}

type virtualReject struct {
	name string
	v    VirtualRouter
	edit func(a *Advert) // changes to the advert that v would send
	from netip.Addr
	want Reject // zero: accepted
}

func virtualRejects() []virtualReject {
	password := virtual2()
	password.Auth = Auth{AuthSimple, [8]byte{'a'}}
	both := virtual3()
	both.AlsoV2 = true
	both.Interval = 50
	same := func(*Advert) {}
	list := func(ss ...string) func(*Advert) { return func(a *Advert) { a.Addresses = addrs(ss...) } }
	asOwner := func(f func(*Advert)) func(*Advert) { return func(a *Advert) { f(a); a.Priority = PriorityOwner } }
	partly := list("192.0.2.10", "192.0.2.99")
	disjoint := list("192.0.2.98", "192.0.2.99")
	accepted := Reject{}
	return []virtualReject{
		{"matching v3", virtual3(), same, highAddr, accepted},
		{"matching v2", virtual2(), same, highAddr, accepted},
		{"v2 with the same password", password, same, highAddr, accepted},
		{"other vrid", virtual3(), func(a *Advert) { a.VRID = 8 }, highAddr, Reject{ReasonVRIDUnknown, 8, 8, 7}},
		{"own source", virtual3(), same, localAddr, Reject{ReasonOwnSource, 7, 0, 0}},
		{"own source with a higher priority", virtual3(), asOwner(same), localAddr, Reject{ReasonOwnSource, 7, 0, 0}},
		{"v2 to a v3 router", virtual3(), func(a *Advert) { a.Version = V2 }, highAddr,
			Reject{ReasonVersionMismatch, 7, 2, 3}},
		{"v3 to a v2 router", virtual2(), func(a *Advert) { a.Version = V3 }, highAddr,
			Reject{ReasonVersionMismatch, 7, 3, 2}},
		{"v2 to a router with both versions", both, func(a *Advert) {
			a.Version = V2
			a.Interval = 300
		}, highAddr, accepted},
		{"unexpected password", virtual2(), func(a *Advert) { a.Auth = password.Auth }, highAddr,
			Reject{ReasonAuthType, 7, 1, 0}},
		{"missing password", password, func(a *Advert) { a.Auth = Auth{} }, highAddr,
			Reject{ReasonAuthType, 7, 0, 1}},
		{"unexpected ah", virtual2(), func(a *Advert) { a.Auth.Type = AuthAH }, highAddr,
			Reject{ReasonAuthType, 7, 2, 0}},
		{"other password", password, func(a *Advert) { a.Auth.Data[7] = 'x' }, highAddr,
			Reject{ReasonAuthData, 7, 0, 0}},
		{"v2 with another interval", virtual2(), func(a *Advert) { a.Interval = 200 }, highAddr,
			Reject{ReasonIntervalMismatch, 7, 200, 100}},
		{"v3 with another interval", virtual3(), func(a *Advert) { a.Interval = 101 }, highAddr, accepted},
		{"other order", virtual2(), list("192.0.2.11", "192.0.2.10"), highAddr, accepted},
		{"duplicate address", virtual2(), list("192.0.2.11", "192.0.2.10", "192.0.2.11"), highAddr, accepted},
		{"duplicate and missing address", virtual2(), list("192.0.2.11", "192.0.2.11"), highAddr,
			Reject{ReasonAddressList, 7, 1, 2}},
		{"v2 with an extra address", virtual2(), list("192.0.2.10", "192.0.2.11", "192.0.2.12"), highAddr,
			Reject{ReasonAddressList, 7, 2, 2}},
		{"v2 with a missing address", virtual2(), list("192.0.2.10"), highAddr, Reject{ReasonAddressList, 7, 1, 2}},
		{"v2 with one different address", virtual2(), partly, highAddr, Reject{ReasonAddressList, 7, 1, 2}},
		{"v2 owner with one different address", virtual2(), asOwner(partly), highAddr, accepted},
		{"v3 with one different address", virtual3(), partly, highAddr, accepted},
		{"v2 with no common address", virtual2(), disjoint, highAddr, Reject{ReasonCollision, 7, 0, 2}},
		{"v2 owner with no common address", virtual2(), asOwner(disjoint), highAddr, Reject{ReasonCollision, 7, 0, 2}},
		{"v3 with no common address", virtual3(), disjoint, highAddr, Reject{ReasonCollision, 7, 0, 2}},
		{"v3 owner with no common address", virtual3(), asOwner(disjoint), highAddr, Reject{ReasonCollision, 7, 0, 2}},
	}
}

func TestVirtualRefuses(t *testing.T) {
	for _, c := range virtualRejects() {
		t.Run(c.name, func(t *testing.T) {
			must.Do(t, c.v.Validate())
			a := c.v.Advert(c.v.Version, PriorityDefault)
			c.edit(&a)
			got := c.v.CheckAdvert(a, c.from, localAddr)
			if got == nil {
				got = &Reject{}
			} else if !strings.Contains(got.Error(), c.want.Reason.String()) {
				t.Errorf("error %q does not contain the reason %q", got, c.want.Reason)
			}
			if *got != c.want {
				t.Errorf("CheckAdvert() = %+v, want %+v (zero means accepted)", *got, c.want)
			}
		})
	}
}

// TestVirtualAcceptsWithoutOwnSource checks that a host without a source address never mistakes an
// advert for its own.
func TestVirtualAcceptsWithoutOwnSource(t *testing.T) {
	v := virtual3()
	if r := v.CheckAdvert(v.Advert(V3, PriorityDefault), netip.Addr{}, netip.Addr{}); r != nil {
		t.Errorf("CheckAdvert() without a local source = %v, want nil", r)
	}
}

// TestCompareSetsOfManyAddresses checks that maximum-length lists in the worst order are compared
// correctly and without allocation.
func TestCompareSetsOfManyAddresses(t *testing.T) {
	var a []netip.Addr
	for i := range MaxAddresses {
		a = append(a, netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}))
	}
	b := slices.Clone(a)
	slices.Reverse(b)
	if same, all := compareSets(a, b); same != MaxAddresses || !all {
		t.Errorf("compareSets(list, reversed list) = %d, %v; want %d, true", same, all, MaxAddresses)
	}
	b[100] = localAddr6
	if same, all := compareSets(a, b); same != MaxAddresses-1 || all {
		t.Errorf("compareSets() with one different address = %d, %v; want %d, false", same, all, MaxAddresses-1)
	}
	if n := testing.AllocsPerRun(10, func() { compareSets(a, b) }); n != 0 {
		t.Errorf("compareSets() made %v allocations, want 0", n)
	}
}

func TestVirtualValidate(t *testing.T) {
	v6 := VirtualRouter{VRID: 7, Family: IPv6, Version: V3, Interval: 100, Addresses: addrs("fe80::7")}
	for _, c := range []struct {
		name string
		v    VirtualRouter
		edit func(v *VirtualRouter)
		want string // "": valid
	}{
		{"v3", virtual3(), func(*VirtualRouter) {}, ""},
		{"v2", virtual2(), func(*VirtualRouter) {}, ""},
		{"v6", v6, func(*VirtualRouter) {}, ""},
		{"v3 and v2 at half a second", virtual3(), func(v *VirtualRouter) {
			v.AlsoV2 = true
			v.Interval = 50
		}, ""},
		{"v3 and v2 with a password", virtual3(), func(v *VirtualRouter) {
			v.AlsoV2 = true
			v.Auth.Type = AuthSimple
		}, ""},
		{"zero", VirtualRouter{}, func(*VirtualRouter) {}, "VRRP version(0) does not support"},
		{"v2 for ipv6", v6, func(v *VirtualRouter) { v.Version = V2 }, "VRRP 2 does not support ipv6"},
		{"no family", virtual3(), func(v *VirtualRouter) { v.Family = 0 }, "VRRP 3 does not support family(0)"},
		{"AlsoV2 with version 2", virtual2(), func(v *VirtualRouter) { v.AlsoV2 = true }, "requires version 3"},
		{"AlsoV2 with ipv6", v6, func(v *VirtualRouter) { v.AlsoV2 = true }, "requires version 3"},
		{"vrid 0", virtual3(), func(v *VirtualRouter) { v.VRID = 0 }, "must be 1 to 255"},
		{"v2 at half a second", virtual2(), func(v *VirtualRouter) { v.Interval = 50 }, "whole seconds"},
		{"no address", virtual3(), func(v *VirtualRouter) { v.Addresses = nil }, "must be 1 to 255"},
		{"other family", virtual3(), func(v *VirtualRouter) { v.Addresses = addrs("fe80::1") }, "not of family ipv4"},
		{"v3 with a password", virtual3(), func(v *VirtualRouter) { v.Auth.Type = AuthSimple }, "no authentication"},
		{"ah", virtual2(), func(v *VirtualRouter) { v.Auth.Type = AuthAH }, "cannot be sent"},
	} {
		c.edit(&c.v)
		err := c.v.Validate()
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: Validate() = %v, want an error containing %q (nil if that is empty)", c.name, err, c.want)
		}
	}
}

// TestVirtualAdverts checks that both versions are sent at the configured rate, with the version 2
// interval in whole seconds (RFC 9568, section 8.4.2).
func TestVirtualAdverts(t *testing.T) {
	v := virtual3()
	v.AlsoV2 = true
	v.Interval = 130
	v.Auth = Auth{AuthSimple, [8]byte{'a'}}
	want := []Advert{
		{V3, 7, 150, 130, Auth{}, v.Addresses},
		{V2, 7, 150, 200, v.Auth, v.Addresses},
	}
	if got := v.Adverts(150); !slices.EqualFunc(got, want, sameAdvert) {
		t.Errorf("Adverts() with AlsoV2 = %+v, want %+v", got, want)
	}
	v2 := virtual2()
	want = []Advert{{V2, 7, 0, 100, Auth{}, v2.Addresses}}
	if got := v2.Adverts(PriorityRelease); !slices.EqualFunc(got, want, sameAdvert) {
		t.Errorf("Adverts(PriorityRelease) in version 2 = %+v, want %+v", got, want)
	}
}
