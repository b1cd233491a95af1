package wire

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vrrpcompat"
)

func TestChooseSource(t *testing.T) {
	const deprecated, tentative, dadFailed, optimistic, sec, temporary = 0x20, 0x40, 0x08, 0x04, 0x01, 0x01
	at := func(prefix string, flags int) hostAddr {
		return hostAddr{prefix: netip.MustParsePrefix(prefix), flags: flags}
	}
	group4 := vrrpcompat.GroupIPv4.String()
	group6 := vrrpcompat.GroupIPv6.String()
	own := at("192.0.2.1/24", 0)
	vip := at("192.0.2.100/24", 0)
	second := at("192.0.2.1/24", sec)
	ll := at("fe80::1/64", 0)
	global := at("2001:db8::1/64", 0)
	for _, c := range []struct {
		name  string
		to    string
		addrs []hostAddr
		want  string // an address, or a substring of the reason why there is none
	}{
		{"first address", group4, []hostAddr{own, at("198.51.100.1/24", 0)}, "192.0.2.1"},
		{"no address", group4, nil, "it has no address of the family; adverts need a permanent primary IPv4 address"},
		{"no address of the family", group4, []hostAddr{ll, global},
			"it has no address of the family; adverts need a permanent primary IPv4 address"},
		{"no address of the family", group6, []hostAddr{own},
			"it has no address of the family; adverts need an IPv6 link-local address"},
		{"listed after a VIP", group4, []hostAddr{vip, at("198.51.100.1/24", 0)}, "198.51.100.1"},
		{"only a VIP", group4, []hostAddr{vip}, "192.0.2.100 is a virtual address; adverts need"},
		{"secondary to a node address", group4, []hostAddr{at("192.0.2.1/24", deprecated), at("192.0.2.7/24", sec)},
			"192.0.2.7 is secondary"},
		{"secondary to a VIP", group4, []hostAddr{vip, second}, "192.0.2.1"},
		{"VIP secondary to a VIP", group4, []hostAddr{vip, at("192.0.2.101/24", sec)},
			"192.0.2.101 is a virtual address"},
		{"primary preferred over secondary to a VIP", group4, []hostAddr{vip, second, at("198.51.100.1/24", 0)},
			"198.51.100.1"},
		{"secondary without a primary", group4, []hostAddr{second}, "192.0.2.1 is secondary"},
		{"deprecated", group4, []hostAddr{at("192.0.2.1/24", deprecated)}, "192.0.2.1 is deprecated"},
		{"remote peer uses the first address", "203.0.113.9", []hostAddr{own, at("198.51.100.1/24", 0)}, "192.0.2.1"},
		{"peer in a local subnet", "198.51.100.9", []hostAddr{own, at("198.51.100.1/24", 0)}, "198.51.100.1"},
		{"peer in the subnet of a VIP", "192.0.2.9", []hostAddr{at("198.51.100.1/24", 0), vip},
			"198.51.100.1"},
		{"link-local", group6, []hostAddr{global, ll}, "fe80::1"},
		{"not link-local", group6, []hostAddr{global}, "2001:db8::1 is not link-local"},
		{"tentative", group6, []hostAddr{at("fe80::1/64", tentative)}, "has not passed"},
		{"optimistic", group6, []hostAddr{at("fe80::1/64", tentative|optimistic)}, "fe80::1"},
		{"duplicate", group6, []hostAddr{at("fe80::1/64", tentative|dadFailed)}, "another host has it"},
		{"virtual link-local first", group6, []hostAddr{at("fe80::33/64", 0), ll}, "fe80::1"},
		{"to a link-local peer", "fe80::9", []hostAddr{global, ll}, "fe80::1"},
		{"remote peer", "2001:db8:9::9", []hostAddr{ll, global}, "2001:db8::1"},
		{"peer in a local subnet", "2001:db8:9::9", []hostAddr{ll, global, at("2001:db8:9::1/64", 0)},
			"2001:db8:9::1"},
		{"temporary", "2001:db8:9::9", []hostAddr{at("2001:db8::7/64", temporary), global}, "2001:db8::1"},
		{"remote peer without a global address", "2001:db8:9::9", []hostAddr{ll},
			"fe80::1 is link-local; adverts need a permanent IPv6 address that is not link-local, to reach 2001:db8:9::9"},
	} {
		to := netip.MustParseAddr(c.to)
		virtual := []string{"192.0.2.100", "192.0.2.101", "fe80::33"}
		got, why := chooseSource(c.addrs, vrrpcompat.FamilyOf(to), to, func(a netip.Addr) bool {
			return slices.Contains(virtual, a.String())
		})
		if want, err := netip.ParseAddr(c.want); err == nil && (got != want || why != "") ||
			err != nil && !strings.Contains(why, c.want) {
			t.Errorf("%s: chooseSource(to %s) = %v, reason %q; want %s", c.name, to, got, why, c.want)
		}
	}
}

// TestSource runs against the kernel's real address list, to verify the order and flags that
// chooseSource expects.
func TestSource(t *testing.T) {
	t.Parallel()
	a, _ := newHosts(t)
	own6 := a.source(t, vrrpcompat.IPv6)
	add := func(args ...string) {
		t.Helper()
		run(t, append([]string{"ip", "-n", a.netns, "addr", "add", "dev", a.ifname}, args...)...)
	}
	add("192.0.2.100/24")  // secondary of 192.0.2.1
	add("198.51.100.7/24") // primary of another network
	add("2001:db8::1/64", "nodad")
	add("2001:db8::100/64", "nodad")
	virtual := []string{"192.0.2.100", "2001:db8::100"}
	tr := must.Get(New(Options{
		Receive:   func(*Packet) {},
		In:        a.in(t),
		IsVirtual: func(x netip.Addr) bool { return slices.Contains(virtual, x.String()) },
	}))(t)
	defer tr.Close()
	for to, want := range map[string]string{
		"224.0.0.18": "192.0.2.1", "192.0.2.9": "192.0.2.1", "198.51.100.9": "198.51.100.7",
		"ff02::12": own6.String(), "fe80::9": own6.String(), "2001:db8::9": "2001:db8::1",
	} {
		addr := netip.MustParseAddr(to)
		if got, err := tr.Source(a.ifname, vrrpcompat.FamilyOf(addr), addr); err != nil || got.String() != want {
			t.Errorf("Source(to %s) = %v, %v; want %s", to, got, err, want)
		}
	}
	if _, err := tr.Source("nosuch0", vrrpcompat.IPv4, vrrpcompat.GroupIPv4); !errors.Is(err, unix.ENODEV) ||
		!strings.Contains(err.Error(), "nosuch0") {
		t.Errorf("Source(nosuch0) error = %v, want ENODEV with the interface name", err)
	}
	for _, f := range []vrrpcompat.Family{0, vrrpcompat.IPv6} {
		if _, err := tr.Source(a.ifname, f, vrrpcompat.GroupIPv4); err == nil ||
			!strings.Contains(err.Error(), "not of family") {
			t.Errorf("Source(family %v, to %v) error = %v, want a family mismatch", f, vrrpcompat.GroupIPv4, err)
		}
	}
}
