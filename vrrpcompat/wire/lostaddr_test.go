package wire

import (
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vrrpcompat"
)

// TestRetainLostAddrs checks that a lost address is used for a limited time if there is no other,
// unless it failed duplicate address detection.
func TestRetainLostAddrs(t *testing.T) {
	const secondary, tentative, dadFailed = 0x01, 0x40, 0x08
	begin := time.Unix(1000, 0)
	at := func(prefix string, flags int) hostAddr {
		return hostAddr{prefix: netip.MustParsePrefix(prefix), flags: flags}
	}
	own := at("192.0.2.1/24", 0)
	vip := at("192.0.2.100/24", 0)
	ll := at("fe80::1/64", 0)
	virtual := func(a netip.Addr) bool { return a == vip.prefix.Addr() }
	for _, c := range []struct {
		name   string
		before []hostAddr
		now    []hostAddr
		after  time.Duration // time since the address disappeared
		want   string        // the source, or empty if there is none
	}{
		{"just lost", []hostAddr{own}, []hostAddr{vip}, 0, "192.0.2.1"},
		{"lost within the grace period", []hostAddr{own}, []hostAddr{vip}, lostAddrGrace - 1, "192.0.2.1"},
		{"grace period over", []hostAddr{own}, []hostAddr{vip}, lostAddrGrace, ""},
		{"another address remains", []hostAddr{own}, []hostAddr{vip, at("198.51.100.1/24", 0)}, 0, "198.51.100.1"},
		{"secondary to the VIP", []hostAddr{vip, at("192.0.2.1/24", secondary)}, []hostAddr{vip}, 0,
			"192.0.2.1"},
		{"another program's virtual address was lost too", []hostAddr{own, at("192.0.2.7/24", secondary)}, nil, 0,
			"192.0.2.1"},
		{"only another program's virtual address was lost", []hostAddr{at("192.0.2.7/24", secondary)}, nil, 0, ""},
		{"a virtual address was lost", []hostAddr{vip}, nil, 0, ""},
		{"added again but tentative", []hostAddr{ll}, []hostAddr{at("fe80::1/64", tentative)}, 0, "fe80::1"},
		{"duplicate address detection failed", []hostAddr{ll}, []hostAddr{at("fe80::1/64", tentative|dadFailed)}, 0, ""},
	} {
		has := retainLostAddrs(c.before, c.now, begin, virtual)
		if c.after > 0 {
			has = retainLostAddrs(has, c.now, begin.Add(c.after), virtual)
		}
		to := vrrpcompat.GroupIPv4
		if len(c.before) > 0 && c.before[0].prefix.Addr().Is6() {
			to = vrrpcompat.GroupIPv6
		}
		got, why := chooseSource(has, vrrpcompat.FamilyOf(to), to, virtual)
		if want, _ := netip.ParseAddr(c.want); got != want || want.IsValid() != (why == "") {
			t.Errorf("%s: chooseSource() = %v, reason %q; want %q, with a reason only if that is empty",
				c.name, got, why, c.want)
		}
	}
}

// TestSendsWithoutInterfaceAddress checks that adverts continue after an interface loses its
// addresses, or becomes a port of a bridge that now carries them.
func TestSendsWithoutInterfaceAddress(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	sa := a.station(t, nil)
	sb := b.station(t, nil)
	was := map[vrrpcompat.Family]netip.Addr{}
	for _, f := range families {
		was[f] = a.source(t, f)
		sb.awaitAdvertFrom(t, sa, f, 1)
	}
	from := func(mark vrrpcompat.VRID) {
		t.Helper()
		for _, f := range families {
			sb.awaitAdvertFrom(t, sa, f, mark)
			if got, err := sa.Source(a.ifname, f, f.Group()); got != was[f] {
				t.Errorf("Source() for %v = %v, %v; want the previous address %v", f, got, err, was[f])
			}
		}
	}
	run(t, "ip", "-n", a.netns, "addr", "flush", "dev", a.ifname)
	from(2)
	run(t, "ip", "-n", a.netns, "link", "add", "br0", "type", "bridge")
	run(t, "ip", "-n", a.netns, "link", "set", a.ifname, "master", "br0")
	run(t, "ip", "-n", a.netns, "addr", "add", was[vrrpcompat.IPv4].String()+"/24", "dev", "br0")
	run(t, "ip", "-n", a.netns, "addr", "add", was[vrrpcompat.IPv6].String()+"/64", "dev", "br0", "nodad")
	run(t, "ip", "-n", a.netns, "link", "set", "br0", "up")
	from(3)
	for _, f := range families { // the bridge receives the packets that arrive on its port
		sa.awaitAdvertFrom(t, sb, f, 4)
	}
	fresh, err := New(Options{Receive: func(*Packet) {}, In: a.in(t)}) // has no record of lost addresses
	must.Do(t, err)
	defer fresh.Close()
	for _, f := range families {
		if got, err := fresh.Source(a.ifname, f, f.Group()); got != was[f] {
			t.Errorf("Source() for %v on a bridge port = %v, %v; want the bridge's address %v", f, got, err, was[f])
		}
	}
}
