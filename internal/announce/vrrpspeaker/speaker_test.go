package vrrpspeaker

import (
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vrrpcompat"
	"github.com/quorate/quorate/vrrpcompat/wire"
)

// missingLink names an interface that does not exist, so that the tests receive no real packets.
const missingLink = "q-none"

var (
	self     = netip.MustParseAddr("10.0.0.1")
	external = netip.MustParseAddr("10.0.0.9")
	vip      = netip.MustParsePrefix("10.0.0.200/24")
	vip6     = netip.MustParsePrefix("2001:db8::200/64")
)

type speakerTest struct {
	*Speaker
	t       testing.TB
	now     election.Instant
	posted  []core.AdvertReceived
	sources []string // the SourceChanged events, formatted
	log     strings.Builder
}

func newSpeakerTest(t testing.TB) *speakerTest {
	t.Helper()
	st := &speakerTest{t: t, now: election.Instant(start)}
	var err error
	st.Speaker, err = New(Config{
		IsVirtual: func(netip.Addr) bool { return false },
		Via:       func(string, vrrpcompat.Family, vrrpcompat.VRID) (string, bool) { return "", false },
		Post: func(ev core.Event) {
			switch ev := ev.(type) {
			case core.AdvertReceived:
				st.posted = append(st.posted, ev)
			case core.SourceChanged:
				st.sources = append(st.sources,
					fmt.Sprintf("%s %v to %v from %v", ev.Link, ev.Family, ev.Peer, ev.Addr))
			}
		},
		Log: slog.New(slog.NewTextHandler(&st.log, nil)),
	})
	must.Do(t, err)
	t.Cleanup(func() {
		if err := st.Close(); err != nil {
			t.Errorf("Close() = %v, want nil", err)
		}
	})
	return st
}

// group returns a group with VRID 51, modified by change.
func group(change func(*fsm.Group)) fsm.Group {
	g := fsm.Group{
		Name:      "web",
		Addresses: []netip.Prefix{vip},
		Placement: fsm.PlacementLeader,
		VRRP: fsm.VRRP{
			ID:        51,
			Version:   3,
			Priority:  254,
			Interval:  time.Second,
			Checksum:  fsm.ChecksumAuto,
			Outranked: fsm.OutrankedYield,
		},
	}
	change(&g)
	return g
}

func addressesOf(g fsm.Group) (at []vipctl.Address) {
	for _, p := range g.Addresses {
		at = append(at, vipctl.Address{Link: missingLink, Prefix: p})
	}
	return at
}

func (st *speakerTest) serveGroup(g fsm.Group) {
	st.t.Helper()
	if err := st.WatchAdverts(g, addressesOf(g)); err == nil || !strings.Contains(err.Error(), missingLink) {
		st.t.Fatalf("WatchAdverts() on a missing interface = %v, want an error that names it", err)
	}
	st.sourceChanged(missingLink, vrrpcompat.IPv4, netip.Addr{}, self)
}

// externalAdvert returns an advert from a router outside the cluster, modified by change.
func externalAdvert(change func(*vrrpcompat.Advert)) vrrpcompat.Advert {
	a := vrrpcompat.Advert{
		Version:   vrrpcompat.V3,
		VRID:      51,
		Priority:  100,
		Interval:  100,
		Addresses: []netip.Addr{vip.Addr()},
	}
	change(&a)
	return a
}

// packet advances the clock by a second and returns a packet that carries the advert.
func (st *speakerTest) packet(from, to netip.Addr, a vrrpcompat.Advert, sum vrrpcompat.Checksum) *wire.Packet {
	st.t.Helper()
	b := must.Get(a.AppendTo(nil, from, to, sum))(st.t)
	st.now = st.now.Add(time.Second)
	return &wire.Packet{
		Device:      missingLink,
		Family:      vrrpcompat.FamilyOf(from),
		Source:      from,
		Destination: to,
		HopLimit:    255,
		MAC:         net.HardwareAddr{2, 0, 0, 0, 0, 9},
		Arrival:     st.now,
		Payload:     b,
	}
}

func (st *speakerTest) multicast(from netip.Addr, a vrrpcompat.Advert, sum vrrpcompat.Checksum) {
	st.t.Helper()
	st.handlePacket(st.packet(from, vrrpcompat.FamilyOf(from).Group(), a, sum))
}

// TestSpeakerResults checks that every packet is counted under exactly one result, and that only
// valid adverts reach the agent.
func TestSpeakerResults(t *testing.T) {
	plain := func(st *speakerTest, change func(*vrrpcompat.Advert)) *wire.Packet {
		return st.packet(external, vrrpcompat.GroupIPv4, externalAdvert(change), vrrpcompat.ChecksumPseudoHeader)
	}
	for _, tt := range []struct {
		result string
		packet func(*speakerTest) *wire.Packet
	}{
		{"accepted", func(st *speakerTest) *wire.Packet { return plain(st, func(*vrrpcompat.Advert) {}) }},
		{"vrid-unknown", func(st *speakerTest) *wire.Packet {
			return plain(st, func(a *vrrpcompat.Advert) { a.VRID = 52 })
		}},
		{"version-mismatch", func(st *speakerTest) *wire.Packet {
			return plain(st, func(a *vrrpcompat.Advert) { a.Version = vrrpcompat.V2 })
		}},
		{"vrid-collision", func(st *speakerTest) *wire.Packet {
			return plain(st, func(a *vrrpcompat.Advert) {
				a.Addresses = []netip.Addr{netip.MustParseAddr("192.0.2.1")}
			})
		}},
		{"own-source", func(st *speakerTest) *wire.Packet {
			return st.packet(self, vrrpcompat.GroupIPv4, externalAdvert(func(*vrrpcompat.Advert) {}),
				vrrpcompat.ChecksumPseudoHeader)
		}},
		{"hop-limit", func(st *speakerTest) *wire.Packet {
			p := plain(st, func(*vrrpcompat.Advert) {})
			p.HopLimit = 64
			return p
		}},
		{"checksum", func(st *speakerTest) *wire.Packet {
			p := plain(st, func(*vrrpcompat.Advert) {})
			p.Payload[6] ^= 1
			return p
		}},
		{"too-short", func(st *speakerTest) *wire.Packet {
			p := plain(st, func(*vrrpcompat.Advert) {})
			p.Payload = p.Payload[:1]
			return p
		}},
		{"own-address-spoofed", func(st *speakerTest) *wire.Packet {
			p := plain(st, func(*vrrpcompat.Advert) {})
			p.Reason = wire.ReasonSpoofed
			return p
		}},
		{"unicast", func(st *speakerTest) *wire.Packet {
			return st.packet(external, self, externalAdvert(func(*vrrpcompat.Advert) {}),
				vrrpcompat.ChecksumPseudoHeader)
		}},
	} {
		t.Run(tt.result, func(t *testing.T) {
			st := newSpeakerTest(t)
			st.serveGroup(group(func(*fsm.Group) {}))
			st.handlePacket(tt.packet(st))
			if got := st.Counts(); len(got) != 1 || got[tt.result] != 1 {
				t.Errorf("Counts() = %v, want only one packet, under %q", got, tt.result)
			}
			if want := tt.result == resultAccepted; want != (len(st.posted) == 1) {
				t.Errorf("adverts posted to the agent = %v, want exactly one only if the packet is accepted", st.posted)
			}
			wantLogged := tt.result != resultAccepted && tt.result != "vrid-unknown"
			if logged := strings.Contains(st.log.String(), "reason="+tt.result); logged != wantLogged {
				t.Errorf("log contains reason=%s: %t, want %t; log: %q", tt.result, logged, wantLogged, st.log.String())
			}
			v := st.View(st.now)
			if tt.result != resultAccepted &&
				(len(v.Refused) != 1 || v.Refused[0].Reason != tt.result || v.Refused[0].Text == "" ||
					v.Refused[0].Device != missingLink) {
				t.Errorf("View().Refused = %+v, want one entry for %s on %s, with a text",
					v.Refused, tt.result, missingLink)
			}
		})
	}
}

// TestSpeakerRecordsRefusedSenders checks that a router whose packets are refused before decoding
// still appears among the neighbours.
func TestSpeakerRecordsRefusedSenders(t *testing.T) {
	st := newSpeakerTest(t)
	st.serveGroup(group(func(*fsm.Group) {}))
	st.handlePacket(st.packet(external, self, externalAdvert(func(*vrrpcompat.Advert) {}),
		vrrpcompat.ChecksumPseudoHeader))
	ah := st.packet(netip.MustParseAddr("10.0.0.8"), vrrpcompat.GroupIPv4,
		externalAdvert(func(a *vrrpcompat.Advert) { a.Version = vrrpcompat.V2 }), vrrpcompat.ChecksumPlain)
	ah.Reason = wire.ReasonAH
	st.handlePacket(ah)
	var got []string
	for _, n := range st.View(st.now).Neighbours {
		got = append(got, n.Address+" "+n.LastRefusal.Reason)
	}
	want := []string{"10.0.0.8 auth-type", "10.0.0.9 not-multicast"}
	if !slices.Equal(got, want) || len(st.posted) != 0 {
		t.Errorf("neighbours = %q, posted adverts = %v; want %q and none", got, st.posted, want)
	}
}

func TestWireReasonTextIsComplete(t *testing.T) {
	for r := wire.Reason(1); !strings.HasPrefix(r.String(), "reason("); r++ {
		if wireReasonText[r] == "" {
			t.Errorf("wireReasonText[%v] is empty, want an explanation", r)
		}
	}
}

// TestSpeakerPostsCopies checks that an event posted to the agent is not overwritten by the next
// packet.
func TestSpeakerPostsCopies(t *testing.T) {
	st := newSpeakerTest(t)
	st.serveGroup(group(func(g *fsm.Group) {
		g.Addresses = append(g.Addresses, netip.MustParsePrefix("10.0.0.201/24"))
	}))
	two := []netip.Addr{vip.Addr(), netip.MustParseAddr("10.0.0.201")}
	st.multicast(external, externalAdvert(func(a *vrrpcompat.Advert) { a.Addresses = two }),
		vrrpcompat.ChecksumPseudoHeader)
	st.multicast(external, externalAdvert(func(a *vrrpcompat.Advert) { a.Addresses = []netip.Addr{two[1], two[0]} }),
		vrrpcompat.ChecksumPseudoHeader)
	if len(st.posted) != 2 || !slices.Equal(st.posted[0].Advert.Addresses, two) {
		t.Fatalf("posted adverts = %v, want two, the first still with the addresses %v", st.posted, two)
	}
	if got := st.posted[0]; got.Group != "web" || got.Link != missingLink || got.From != external ||
		got.Advert.Priority != 100 {
		t.Errorf("posted event = %+v, want group web on %s from %v with priority 100", got, missingLink, external)
	}
}

// TestSpeakerLearnsChecksum checks that checksum auto adopts the variant of an external router but
// not of a cluster node, and that the log and the view name that router.
func TestSpeakerLearnsChecksum(t *testing.T) {
	st := newSpeakerTest(t)
	g := group(func(*fsm.Group) {})
	st.serveGroup(g)
	key := routerKey{port{missingLink, vrrpcompat.IPv4}, 51}
	variant := func() vrrpcompat.Checksum { return st.checksumFor(key, g.VRRP, vrrpcompat.GroupIPv4) }

	node := netip.MustParseAddr("10.0.0.2")
	st.SetClusterSources([]netip.Addr{node})
	for _, sum := range []vrrpcompat.Checksum{vrrpcompat.ChecksumPlain, vrrpcompat.ChecksumPseudoHeader} {
		st.multicast(node, externalAdvert(func(*vrrpcompat.Advert) {}), sum)
		if variant() != sum {
			t.Errorf("checksum variant after an advert from the owner = %v, want the owner's, %v", variant(), sum)
		}
	}
	// An external router's variant takes precedence over the owner's.
	st.multicast(external, externalAdvert(func(*vrrpcompat.Advert) {}), vrrpcompat.ChecksumPlain)
	st.multicast(node, externalAdvert(func(*vrrpcompat.Advert) {}), vrrpcompat.ChecksumPseudoHeader)
	if variant() != vrrpcompat.ChecksumPlain || !strings.Contains(st.log.String(), "checksum=plain of=10.0.0.9") {
		t.Errorf("after a plain advert from 10.0.0.9: variant = %v, log = %q; want plain, and the switch logged",
			variant(), st.log.String())
	}
	st.multicast(netip.MustParseAddr("10.0.0.8"), externalAdvert(func(*vrrpcompat.Advert) {}),
		vrrpcompat.ChecksumPseudoHeader)
	if variant() != vrrpcompat.ChecksumPlain || !strings.Contains(st.log.String(), "incompatible checksum variants") {
		t.Errorf("after a second router's pseudo-header advert: variant = %v, log = %q; want plain, and the conflict logged",
			variant(), st.log.String())
	}
	to := st.View(st.now).Routers[0].To
	want := api.VRRPDestination{Address: "224.0.0.18", Checksum: "plain", Mirrored: true, LearnedFrom: "10.0.0.9"}
	if len(to) != 1 || to[0] != want {
		t.Errorf("destinations in View() = %+v, want only %+v", to, want)
	}

	// The learned variant survives a change of the group, but a configured variant overrides it.
	st.serveGroup(group(func(g *fsm.Group) { g.VRRP.Priority = 200 }))
	if variant() != vrrpcompat.ChecksumPlain {
		t.Errorf("checksum variant after the group changed = %v, want the learned one, plain", variant())
	}
	g.VRRP.Checksum = fsm.ChecksumPseudoHeader
	st.serveGroup(g)
	st.multicast(external, externalAdvert(func(*vrrpcompat.Advert) {}), vrrpcompat.ChecksumPlain)
	if variant() != vrrpcompat.ChecksumPseudoHeader {
		t.Errorf("checksum variant after a plain advert = %v, want the configured one, pseudo-header", variant())
	}
}

// TestSpeakerUnicast checks that unicast from peers is accepted, with a checksum variant per peer,
// and that other senders and multicast are refused.
func TestSpeakerUnicast(t *testing.T) {
	st := newSpeakerTest(t)
	other := netip.MustParseAddr("10.0.0.8")
	g := group(func(g *fsm.Group) {
		g.VRRP.Unicast = []fsm.UnicastPeer{
			{Addr: external, MinTTL: 1, MaxTTL: 255},
			{Addr: other, MinTTL: 255, MaxTTL: 255},
			{Addr: netip.MustParseAddr("fe80::9"), MinTTL: 255, MaxTTL: 255},
		}
	})
	st.serveGroup(g)
	a := externalAdvert(func(*vrrpcompat.Advert) {})
	st.handlePacket(st.packet(external, self, a, vrrpcompat.ChecksumPlain))
	far := st.packet(other, self, a, vrrpcompat.ChecksumPseudoHeader)
	far.HopLimit = 254
	st.handlePacket(far)
	st.multicast(external, a, vrrpcompat.ChecksumPlain)
	st.handlePacket(st.packet(netip.MustParseAddr("10.0.0.7"), self, a, vrrpcompat.ChecksumPseudoHeader))
	if got := st.Counts(); got["accepted"] != 1 || got["hop-limit"] != 1 || got["multicast"] != 1 ||
		got["not-a-peer"] != 1 {
		t.Errorf("Counts() = %v, want one each of accepted, hop-limit, multicast and not-a-peer", got)
	}
	key := routerKey{port{missingLink, vrrpcompat.IPv4}, 51}
	if got := st.checksumFor(key, g.VRRP, external); got != vrrpcompat.ChecksumPlain {
		t.Errorf("checksumFor(peer that sent a plain checksum) = %v, want plain", got)
	}
	if got := st.checksumFor(key, g.VRRP, other); got != vrrpcompat.ChecksumPseudoHeader {
		t.Errorf("checksumFor(peer without an accepted advert) = %v, want pseudo-header", got)
	}
	if r := st.View(st.now).Routers; len(r) != 1 || len(r[0].To) != 2 || r[0].To[0].Checksum != "plain" ||
		r[0].To[1].LearnedFrom != "" {
		t.Errorf("View().Routers = %+v, want one router with two destinations, the first plain and the second not learned",
			r)
	}
}

// TestSpeakerServes checks that the Speaker stops listening for virtual routers that a group has
// dropped, without affecting other groups.
func TestSpeakerServes(t *testing.T) {
	st := newSpeakerTest(t)
	st.serveGroup(group(func(g *fsm.Group) { g.Addresses = append(g.Addresses, vip6) }))
	st.serveGroup(group(func(g *fsm.Group) {
		g.Name = "db"
		g.VRRP.ID = 52
		g.Addresses = []netip.Prefix{netip.MustParsePrefix("10.0.0.201/24")}
	}))
	names := func() (out []string) {
		for _, r := range st.View(st.now).Routers {
			out = append(out, fmt.Sprintf("%s %s %d", r.Group, r.Family, r.VRID))
		}
		return out
	}
	if got := names(); !slices.Equal(got, []string{"web ipv4 51", "db ipv4 52", "web ipv6 51"}) {
		t.Fatalf("virtual routers = %q, want web (51) in both families and db (52) in ipv4", got)
	}
	listen, unlisten := st.replaceRouters(group(func(*fsm.Group) {}), nil)
	if listen != nil || !slices.Equal(unlisten, []port{{missingLink, vrrpcompat.IPv6}}) {
		t.Errorf("replaceRouters(web, none) = listen %v, unlisten %v; want none, and only the IPv6 port",
			listen, unlisten)
	}
	if got := names(); !slices.Equal(got, []string{"db ipv4 52"}) {
		t.Errorf("virtual routers after removing web = %q, want only db", got)
	}
	st.multicast(external, externalAdvert(func(*vrrpcompat.Advert) {}), vrrpcompat.ChecksumPseudoHeader)
	if len(st.posted) != 0 {
		t.Errorf("adverts posted for a removed group = %v, want none", st.posted)
	}
	invalid := group(func(g *fsm.Group) { g.VRRP.Interval = time.Millisecond })
	if err := st.WatchAdverts(invalid, addressesOf(group(func(*fsm.Group) {}))); err == nil {
		t.Error("WatchAdverts(interval 1ms) = nil, want an error because adverts cannot encode that interval")
	}
}

// TestSpeakerView checks how View presents an external router.
func TestSpeakerView(t *testing.T) {
	st := newSpeakerTest(t)
	st.serveGroup(group(func(g *fsm.Group) {
		g.VRRP.AlsoV2 = true
		g.VRRP.Password = "secret"
		g.VMAC = true
	}))
	other := must.Get(vrrpcompat.SimplePassword("another"))(t)
	st.multicast(external, externalAdvert(func(a *vrrpcompat.Advert) {
		a.Version = vrrpcompat.V2
		a.Auth = other
		a.Interval = 200
	}), vrrpcompat.ChecksumPlain)
	v := st.View(st.now.Add(time.Second))
	r := v.Routers[0]
	if r.Version != "both" || !r.Password || r.MAC != "00:00:5e:00:01:33" || r.Source != "10.0.0.1" || r.Listening ||
		r.IntervalMS != 1000 {
		t.Errorf("router in View() = %+v, want version both, a password, MAC 00:00:5e:00:01:33, "+
			"source 10.0.0.1, interval 1000 ms and not listening", r)
	}
	if len(v.Neighbours) != 1 {
		t.Fatalf("View().Neighbours = %+v, want one", v.Neighbours)
	}
	n := v.Neighbours[0]
	if n.Address != "10.0.0.9" || n.MAC != "02:00:00:00:00:09" || !n.Active || n.Version != 2 || *n.Priority != 100 ||
		n.Auth != "simple password" || n.LastAgoMS != 1000 ||
		n.LastRefusal == nil || n.LastRefusal.Reason != "auth-data" {
		t.Errorf("neighbour in View() = %+v, want 10.0.0.9 at 02:00:00:00:00:09, active, version 2, priority 100, "+
			"with a simple password, seen 1000 ms ago and refused for auth-data", n)
	}
	var fields []string
	for _, d := range n.Differences {
		fields = append(fields, d.Field)
		if strings.Contains(d.Local+d.Remote+d.Advice, "secret") || strings.Contains(d.Remote, "another\x00") ||
			d.Group != "web" {
			t.Errorf("difference = %+v, want group web and neither password in the text", d)
		}
	}
	if !slices.Equal(fields, []string{"auth", "interval"}) {
		t.Errorf("differing fields = %q, want auth and interval", fields)
	}
	st.SetClusterSources([]netip.Addr{external})
	if n := st.View(st.now).Neighbours[0]; !n.InCluster || n.Differences != nil {
		t.Errorf("neighbour that is a cluster node = %+v, want InCluster and no differences", n)
	}
}

// TestSpeakerPostsSourceChanges checks that every source change from the transport is posted to the
// agent. The transport also reports when a source is lost, so the Speaker must keep the last one
// after the last group on an interface is removed.
func TestSpeakerPostsSourceChanges(t *testing.T) {
	st := newSpeakerTest(t)
	g := group(func(*fsm.Group) {})
	st.serveGroup(g)
	st.sourceChanged(missingLink, vrrpcompat.IPv4, netip.Addr{}, netip.Addr{})
	st.sourceChanged(missingLink, vrrpcompat.IPv4, netip.Addr{}, self)
	st.sourceChanged(missingLink, vrrpcompat.IPv4, external, external.Next())
	must.Do(t, st.WatchAdverts(g, nil))
	_ = st.WatchAdverts(g, addressesOf(g)) // fails because the interface does not exist
	want := []string{"q-none ipv4 to invalid IP from 10.0.0.1", "q-none ipv4 to invalid IP from invalid IP",
		"q-none ipv4 to invalid IP from 10.0.0.1", "q-none ipv4 to 10.0.0.9 from 10.0.0.10"}
	if !slices.Equal(st.sources, want) {
		t.Errorf("posted source changes = %q, want %q", st.sources, want)
	}
	if r := st.View(st.now).Routers; len(r) != 1 || r[0].Source != self.String() {
		t.Errorf("View().Routers after the group was added again = %+v, want one with source %v", r, self)
	}
}
