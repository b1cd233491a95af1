package wire

import (
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
	"github.com/quorate/quorate/vrrpcompat"
)

// awaitAdvertFrom sends adverts from the other station until s receives one.
func (s *station) awaitAdvertFrom(t *testing.T, from *station, f vrrpcompat.Family, mark vrrpcompat.VRID) {
	t.Helper()
	waitFor(t, fmt.Sprintf("%v adverts from %s to %s", f, from.ifname, s.ifname), func() error {
		err := from.sendAdvert(advertWithVRID(f, mark))
		for {
			select {
			case p := <-s.received:
				if p.Family == f && p.Reason == 0 && p.VRID() == mark {
					return nil
				}
			case <-time.After(20 * time.Millisecond):
				return fmt.Errorf("no advert received; last send error: %w", err)
			}
		}
	})
}

// isGroupMember reports whether the interface has joined the family's VRRP multicast group.
func (h host) isGroupMember(t *testing.T, f vrrpcompat.Family) bool {
	t.Helper()
	return strings.Contains(run(t, "ip", "-n", h.netns, "maddr", "show", "dev", h.ifname), " "+f.Group().String()+"\n")
}

// rename takes the interface down and renames it. Older kernels cannot do both in one request.
func (h host) rename(t *testing.T, name string) {
	t.Helper()
	run(t, "ip", "-n", h.netns, "link", "set", h.ifname, "down")
	run(t, "ip", "-n", h.netns, "link", "set", h.ifname, "name", name)
}

// TestInterfaceRemovedAndRestored checks that sending and receiving resume after an interface
// disappears and returns in various ways.
func TestInterfaceRemovedAndRestored(t *testing.T) {
	for _, c := range []struct {
		name string
		do   func(t *testing.T, a, b host)
	}{
		{"deleted and recreated", func(t *testing.T, a, b host) {
			run(t, "ip", "-n", a.netns, "link", "del", a.ifname)
			connect(t, a, b)
		}},
		{"renamed and replaced", func(t *testing.T, a, b host) {
			a.rename(t, "old")
			b.rename(t, "old")
			run(t, "ip", "-n", a.netns, "addr", "flush", "dev", "old")
			run(t, "ip", "-n", b.netns, "addr", "flush", "dev", "old")
			for _, h := range []host{a, b} {
				run(t, "ip", "-n", h.netns, "link", "set", "old", "up")
			}
			connect(t, a, b)
		}},
		{"renamed and renamed back", func(t *testing.T, a, _ host) {
			a.rename(t, "old")
			run(t, "ip", "-n", a.netns, "link", "set", "old", "name", a.ifname, "up")
		}},
		{"down and up", func(t *testing.T, a, _ host) {
			run(t, "ip", "-n", a.netns, "link", "set", a.ifname, "down")
			run(t, "ip", "-n", a.netns, "link", "set", a.ifname, "up")
		}},
		{"carrier lost and restored", func(t *testing.T, a, b host) {
			run(t, "ip", "-n", b.netns, "link", "set", b.ifname, "down")
			run(t, "ip", "-n", b.netns, "link", "set", b.ifname, "up")
		}},
		{"with an MTU too small for IPv6 for a while", func(t *testing.T, a, _ host) {
			run(t, "ip", "-n", a.netns, "link", "set", a.ifname, "mtu", "1000")
			run(t, "ip", "-n", a.netns, "link", "set", a.ifname, "mtu", "1500")
		}},
		{"IPv6 disabled and enabled", func(t *testing.T, a, _ host) {
			for _, v := range []string{"1", "0"} {
				a.setSysctl(t, "net/ipv6/conf/"+a.ifname+"/disable_ipv6", v)
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			a, b := newHosts(t)
			sa := a.station(t, nil)
			sb := b.station(t, nil)
			for _, f := range families {
				sa.awaitAdvertFrom(t, sb, f, 1)
				sb.awaitAdvertFrom(t, sa, f, 2)
			}
			c.do(t, a, b)
			for _, f := range families {
				sa.awaitAdvertFrom(t, sb, f, 3)
				sb.awaitAdvertFrom(t, sa, f, 4)
				waitFor(t, "multicast group membership", func() error {
					if !a.isGroupMember(t, f) {
						return fmt.Errorf("%s has not joined %v", a.ifname, f.Group())
					}
					return nil
				})
			}
		})
	}
}

// TestInterfaceAppearsLater checks that listening starts as soon as a missing interface is created.
func TestInterfaceAppearsLater(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	sa := a.station(t, nil)
	sb := b.station(t, nil)
	a2 := host{a.netns, "later"}
	b2 := host{b.netns, "later"}
	for _, s := range []*station{sa, sb} {
		for _, f := range families {
			if err := s.Listen("later", f); err == nil || s.Listening("later", f) {
				t.Fatalf("Listen() on a missing interface = %v, Listening() = %v; want an error and false",
					err, s.Listening("later", f))
			}
		}
	}
	connectAs(t, a2, b2, "198.51.100")
	sa.host = a2
	sb.host = b2
	for _, f := range families {
		sa.awaitAdvertFrom(t, sb, f, 1)
		sb.awaitAdvertFrom(t, sa, f, 2)
	}
}

// TestIPv6SwitchedOff checks that the error points to disabled IPv6, and clears once IPv6 is
// enabled again.
func TestIPv6SwitchedOff(t *testing.T) {
	t.Parallel()
	a, _ := newHosts(t)
	switchOff := func(v string) {
		a.setSysctl(t, "net/ipv6/conf/"+a.ifname+"/disable_ipv6", v)
	}
	switchOff("1")
	s := &station{host: a}
	s.start(t, Options{Receive: func(*Packet) {}})
	_ = s.Listen(a.ifname, vrrpcompat.IPv6) // may fail, depending on whether the kernel defers the join
	if err := s.sendAdvert(advert(vrrpcompat.IPv6)); err == nil || !strings.Contains(err.Error(), "IPv6 not disabled") {
		t.Errorf("Send() with IPv6 disabled = %v, want an error containing %q", err, "IPv6 not disabled")
	}
	switchOff("0")
	waitFor(t, "listening to resume after IPv6 is enabled", func() error {
		if !s.Listening(a.ifname, vrrpcompat.IPv6) || !a.isGroupMember(t, vrrpcompat.IPv6) {
			return os.ErrNotExist
		}
		return nil
	})
	waitFor(t, "Send to work", func() error { return s.sendAdvert(advert(vrrpcompat.IPv6)) })
}

// TestSourceIsFollowed checks that changes of the source address are tracked and reported, and that
// the source is never a VIP.
func TestSourceIsFollowed(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	a, b := newHosts(t)
	vip := netip.MustParseAddr("192.0.2.100")
	sa := a.station(t, func(x netip.Addr) bool { return x == vip })
	sb := b.station(t, nil)
	awaitSource := func(want string) {
		t.Helper()
		for {
			select {
			case n := <-sa.sources:
				if n.family == vrrpcompat.IPv4 && n.device == a.ifname && !n.peer.IsValid() {
					if got := n.source.String(); got != want {
						t.Fatalf("SourceChanged reported %s, want %s", got, want)
					}
					return
				}
			case <-time.After(waitTimeout):
				t.Fatalf("SourceChanged was not called within %s, want source %s", waitTimeout, want)
			}
		}
	}
	checkSentFrom := func(want string) {
		t.Helper()
		must.Do(t, sa.sendAdvert(advert(vrrpcompat.IPv4)))
		if p := sb.next(t); p.Source.String() != want {
			t.Errorf("received advert has source %v, want %s", p.Source, want)
		}
	}
	awaitSource("192.0.2.1")
	checkSentFrom("192.0.2.1")
	ip := func(args ...string) { run(t, append([]string{"ip", "-n", a.netns, "addr"}, args...)...) }
	a.setSysctl(t, "net/ipv4/conf/all/promote_secondaries", "1")
	ip("add", vip.String()+"/24", "dev", a.ifname, "valid_lft", "60", "preferred_lft", "60")
	ip("del", "192.0.2.1/24", "dev", a.ifname)
	awaitSource("invalid IP") // only the VIP remains
	if err := sa.sendAdvert(advert(vrrpcompat.IPv4)); err == nil ||
		!strings.Contains(err.Error(), "192.0.2.100 is a virtual address") {
		t.Errorf("Send() with only a VIP on the interface = %v, want an error that names it as a virtual address", err)
	}
	ip("add", "192.0.2.3/24", "dev", a.ifname) // now secondary to the VIP
	awaitSource("192.0.2.3")
	checkSentFrom("192.0.2.3")
	// Do not wait for the notification: the kernel rejects the old source, and Send looks up the
	// new one.
	ip("del", "192.0.2.3/24", "dev", a.ifname)
	ip("add", "192.0.2.4/24", "dev", a.ifname)
	waitFor(t, "an advert from the new address", func() error {
		if err := sa.sendAdvert(advert(vrrpcompat.IPv4)); err != nil {
			return err
		}
		if p := sb.next(t); p.Source.String() != "192.0.2.4" {
			return fmt.Errorf("advert has source %v, want 192.0.2.4", p.Source)
		}
		return nil
	})
}

// TestSourceTowardsPeersIsFollowed checks that the source for each unicast peer is reported as
// addresses are added and removed, is retracted when the peer is no longer tracked, and matches the
// one that Send uses.
func TestSourceTowardsPeersIsFollowed(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	a, b := newHosts(t)
	sa := a.station(t, nil)
	sb := b.station(t, nil)
	global := netip.MustParseAddr("2001:db8::2")
	far := netip.MustParseAddr("198.51.100.2")
	ip := func(h host, args ...string) { run(t, append([]string{"ip", "-n", h.netns, "addr"}, args...)...) }
	// The last reported source by peer. The zero key holds the source for IPv4 multicast.
	last := map[netip.Addr]string{}
	awaitSource := func(peer netip.Addr, want string) {
		t.Helper()
		for deadline := time.After(waitTimeout); last[peer] != want; {
			select {
			case n := <-sa.sources:
				if n.peer.IsValid() || n.family == vrrpcompat.IPv4 {
					last[n.peer] = n.source.String()
				}
			case <-deadline:
				t.Fatalf("last reported source for peer %v = %q, want %q", peer, last[peer], want)
			}
		}
	}
	checkSentFrom := func(peer netip.Addr, want string) {
		t.Helper()
		f := vrrpcompat.FamilyOf(peer)
		p := a.path(f)
		p.Peers = []Peer{{Addr: peer}}
		waitFor(t, "Send to the peer to succeed", func() error {
			return sa.Send(p, encoding(advert(f), vrrpcompat.ChecksumPseudoHeader))
		})
		if got := sb.next(t); got.Source.String() != want {
			t.Errorf("advert to %v has source %v, want %s", peer, got.Source, want)
		}
	}
	ip(b, "add", "2001:db8::2/64", "dev", b.ifname, "nodad")
	ip(b, "add", "198.51.100.2/24", "dev", b.ifname)
	awaitSource(netip.Addr{}, "192.0.2.1")

	sa.SetPeers(a.ifname, vrrpcompat.IPv6, []netip.Addr{global})
	awaitSource(global, "invalid IP") // a link-local address does not reach it
	ip(a, "add", "2001:db8::1/64", "dev", a.ifname, "nodad")
	awaitSource(global, "2001:db8::1")
	checkSentFrom(global, "2001:db8::1")
	ip(a, "del", "2001:db8::1/64", "dev", a.ifname)
	awaitSource(global, "invalid IP")
	ip(a, "add", "2001:db8::3/64", "dev", a.ifname, "nodad")
	awaitSource(global, "2001:db8::3")
	checkSentFrom(global, "2001:db8::3")

	sa.SetPeers(a.ifname, vrrpcompat.IPv4, []netip.Addr{far})
	awaitSource(far, "192.0.2.1") // no local address is in the peer's subnet
	ip(a, "add", "198.51.100.1/24", "dev", a.ifname)
	awaitSource(far, "198.51.100.1")
	checkSentFrom(far, "198.51.100.1")
	if got := last[netip.Addr{}]; got != "192.0.2.1" {
		t.Errorf("last reported multicast source = %s, want 192.0.2.1", got)
	}

	sa.SetPeers(a.ifname, vrrpcompat.IPv4, nil)
	awaitSource(far, "invalid IP")
	sa.Unlisten(a.ifname, vrrpcompat.IPv6)
	awaitSource(global, "invalid IP")
	must.Do(t, sa.Listen(a.ifname, vrrpcompat.IPv6))
	sa.SetPeers(a.ifname, vrrpcompat.IPv6, []netip.Addr{global})
	awaitSource(global, "2001:db8::3")
}
