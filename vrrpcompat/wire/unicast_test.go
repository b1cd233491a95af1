package wire

import (
	"errors"
	"net"
	"net/netip"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vrrpcompat"
)

// TestUnicast checks that each peer receives messages from the local address in its subnet, and
// that none are sent to this host or to an unreachable peer.
func TestUnicast(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	run(t, "ip", "-n", a.netns, "addr", "add", "2001:db8::1/64", "dev", a.ifname, "nodad")
	run(t, "ip", "-n", b.netns, "addr", "add", "2001:db8::2/64", "dev", b.ifname, "nodad")
	sa := a.station(t, nil)
	sb := b.station(t, nil)
	for _, c := range []struct{ local, remote, unreachable string }{
		{"192.0.2.1", "192.0.2.2", "192.0.2.9"},
		{"2001:db8::1", "2001:db8::2", "2001:db8::9"},
		{a.source(t, vrrpcompat.IPv6).String(), b.source(t, vrrpcompat.IPv6).String(), "fe80::9"},
	} {
		t.Run(c.remote, func(t *testing.T) {
			local := netip.MustParseAddr(c.local)
			remote := netip.MustParseAddr(c.remote)
			f := vrrpcompat.FamilyOf(local)
			p := a.path(f)
			p.Peers = []Peer{{Addr: local}, {Addr: netip.MustParseAddr(c.unreachable)}, {Addr: remote.WithZone("any")}}
			for _, hops := range []uint8{0, 64} {
				p.HopLimit = hops
				must.Do(t, sa.Send(p, encoding(advert(f), vrrpcompat.ChecksumPseudoHeader)))
				got := sb.next(t)
				if hops == 0 {
					hops = 255
				}
				if got.Source != local || got.Destination != remote || got.HopLimit != int(hops) {
					t.Errorf("received %v -> %v with hop limit %d, want %v -> %v with %d",
						got.Source, got.Destination, got.HopLimit, local, remote, hops)
				}
				if m, _ := mustDecode(t, got, Peer{Addr: local}); !sameAdvert(m, advert(f)) {
					t.Errorf("received advert = %+v, want %+v", m, advert(f))
				}
				meta, why := got.Admit([]Peer{{Addr: local, Hops: vrrpcompat.HopLimitRange{Min: 100, Max: 255}}})
				_, _, err := vrrpcompat.Decode(got.Payload, meta, nil)
				reject, refused := errors.AsType[*vrrpcompat.Reject](err)
				if why != 0 || refused != (hops < 100) || refused && reject.Reason != vrrpcompat.ReasonHopLimit {
					t.Errorf("hop limit %d with a minimum of 100: Admit() = %v, Decode() = %v; "+
						"want only Decode to reject, and only below 100",
						hops, why, err)
				}
			}
			select {
			case got := <-sa.received:
				t.Errorf("the sender received %+v, want no unicast to its own address", got)
			default:
			}
		})
	}
}

// TestUnicastContinuesAfterError checks that a peer without a route causes an error but does not
// affect the other peers.
func TestUnicastContinuesAfterError(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	sa := a.station(t, nil)
	sb := b.station(t, nil)
	p := a.path(vrrpcompat.IPv6)
	p.Peers = []Peer{{Addr: netip.MustParseAddr("2001:db8::9")}, {Addr: b.source(t, vrrpcompat.IPv6)}}
	if err := sa.Send(p, encoding(advert(vrrpcompat.IPv6), vrrpcompat.ChecksumPseudoHeader)); err == nil {
		t.Error("Send() with an unroutable peer = nil, want an error")
	}
	mustDecode(t, sb.next(t), Peer{Addr: a.source(t, vrrpcompat.IPv6)})
}

// Adverts to peers that do not reply to ARP stay in the kernel's queue. They must not displace the
// adverts to a live peer, which would then take over.
func TestUnicastPastDeadPeers(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	sa := a.station(t, nil)
	sb := b.station(t, nil)
	p := a.path(vrrpcompat.IPv4)
	message := encoding(advert(vrrpcompat.IPv4), vrrpcompat.ChecksumPseudoHeader)
	for _, dead := range []string{"192.0.2.7", "192.0.2.8", "192.0.2.9"} {
		p.Peers = append(p.Peers, Peer{Addr: netip.MustParseAddr(dead)})
	}
	for range 1000 {
		_ = sa.Send(p, message) // these adverts may be dropped
	}
	p.Peers = []Peer{{Addr: netip.MustParseAddr("192.0.2.2")}}
	must.Do(t, sa.Send(p, message))
	mustDecode(t, sb.next(t), Peer{Addr: a.source(t, vrrpcompat.IPv4)})
}

// The socket of a unicast peer is closed when the peer or its virtual router is removed.
func TestRemovedPeerSocketIsClosed(t *testing.T) {
	t.Parallel()
	a, _ := newHosts(t)
	sa := a.station(t, nil)
	p := a.path(vrrpcompat.IPv4)
	kept := netip.MustParseAddr("192.0.2.2")
	p.Peers = []Peer{{Addr: kept}, {Addr: netip.MustParseAddr("192.0.2.9")}}
	must.Do(t, sa.Send(p, encoding(advert(vrrpcompat.IPv4), vrrpcompat.ChecksumPseudoHeader)))
	wantSockets := func(want int) {
		t.Helper()
		sa.mu.Lock()
		defer sa.mu.Unlock()
		if len(sa.senders) != want {
			t.Errorf("%d sending sockets are open, want %d", len(sa.senders), want)
		}
	}
	wantSockets(2)
	sa.SetPeers(p.Device, p.Family, []netip.Addr{kept})
	wantSockets(1)
	sa.Unlisten(p.Device, p.Family)
	wantSockets(0)
}

// TestVia checks that, with Path.Via, the source MAC address is that of the Via interface while the
// IP source is still that of Device.
func TestVia(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	const vmac = "00:00:5e:00:01:33"
	run(t, "ip", "-n", a.netns, "link", "add", "link", a.ifname, "name", "vm", "address", vmac, "type", "macvlan",
		"mode", "bridge")
	run(t, "ip", "-n", a.netns, "link", "set", "vm", "addrgenmode", "none", "up")
	sa := a.station(t, nil)
	sb := b.station(t, nil)
	for _, f := range families {
		t.Run(f.String(), func(t *testing.T) {
			p := a.path(f)
			p.Via = "vm"
			must.Do(t, sa.Send(p, encoding(advert(f), vrrpcompat.ChecksumPseudoHeader)))
			got := sb.next(t)
			if m, _ := mustDecode(t, got); !sameAdvert(m, advert(f)) || got.MAC.String() != vmac ||
				got.Source != a.source(t, f) {
				t.Errorf("received %+v from %v with MAC %v, want the sent advert from the parent's address with MAC %s",
					m, got.Source, got.MAC, vmac)
			}
			// An advert from another router with the same virtual MAC address is accepted.
			hw := must.Get(net.ParseMAC(vmac))(t)
			reply := forged{from: b.source(t, f), to: f.Group(), hops: 255, payload: got.Payload}
			b.tap(t).send(t, reply.frame(hw, nil))
			if got := sa.next(t); got.Reason != 0 || got.MAC.String() != vmac || got.Source != b.source(t, f) {
				t.Errorf("received %+v, want the other router's advert with MAC %s and no rejection reason", got, vmac)
			}
		})
	}
	// Recreate the interface, as every takeover does.
	run(t, "ip", "-n", a.netns, "link", "del", "vm")
	run(t, "ip", "-n", a.netns, "link", "add", "link", a.ifname, "name", "vm", "address", vmac, "type", "macvlan",
		"mode", "bridge")
	run(t, "ip", "-n", a.netns, "link", "set", "vm", "addrgenmode", "none", "up")
	for _, f := range families {
		p := a.path(f)
		p.Via = "vm"
		waitFor(t, "Send through the recreated interface to succeed", func() error {
			return sa.Send(p, encoding(advert(f), vrrpcompat.ChecksumPseudoHeader))
		})
		if got := sb.next(t); got.MAC.String() != vmac {
			t.Errorf("source MAC after the interface was recreated = %v, want %s", got.MAC, vmac)
		}
	}
}
