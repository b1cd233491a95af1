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

// nowhere is a device that no host has, so that the tests hear nothing but what they say.
const nowhere = "q-none"

var (
	self     = netip.MustParseAddr("10.0.0.1")
	stranger = netip.MustParseAddr("10.0.0.9")
	vip      = netip.MustParsePrefix("10.0.0.200/24")
	vip6     = netip.MustParsePrefix("2001:db8::200/64")
)

type speakerTest struct {
	*Speaker
	t       testing.TB
	now     election.Instant
	told    []core.AdvertReceived
	sources []string // as the agent was told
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
				st.told = append(st.told, ev)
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
			t.Error(err)
		}
	})
	return st
}

// group is one of a virtual router 51, changed by change.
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

func places(g fsm.Group) (at []vipctl.Address) {
	for _, p := range g.Addresses {
		at = append(at, vipctl.Address{Link: nowhere, Prefix: p})
	}
	return at
}

func (st *speakerTest) serveGroup(g fsm.Group) {
	st.t.Helper()
	if err := st.WatchAdverts(g, places(g)); err == nil || !strings.Contains(err.Error(), nowhere) {
		st.t.Fatalf("Serve on a device that is not there: %v", err)
	}
	st.sourceChanged(nowhere, vrrpcompat.IPv4, netip.Addr{}, self)
}

// theirs is the advert of a router outside.
func theirs(change func(*vrrpcompat.Advert)) vrrpcompat.Advert {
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

// packet puts an advert into a packet from one address to another.
func (st *speakerTest) packet(from, to netip.Addr, a vrrpcompat.Advert, sum vrrpcompat.Checksum) *wire.Packet {
	st.t.Helper()
	b := must.Get(a.AppendTo(nil, from, to, sum))(st.t)
	st.now = st.now.Add(time.Second)
	return &wire.Packet{
		Device:      nowhere,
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
		return st.packet(stranger, vrrpcompat.GroupIPv4, theirs(change), vrrpcompat.PseudoHeader)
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
			return st.packet(self, vrrpcompat.GroupIPv4, theirs(func(*vrrpcompat.Advert) {}), vrrpcompat.PseudoHeader)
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
			return st.packet(stranger, self, theirs(func(*vrrpcompat.Advert) {}), vrrpcompat.PseudoHeader)
		}},
	} {
		t.Run(tt.result, func(t *testing.T) {
			st := newSpeakerTest(t)
			st.serveGroup(group(func(*fsm.Group) {}))
			st.handlePacket(tt.packet(st))
			if got := st.Counts(); len(got) != 1 || got[tt.result] != 1 {
				t.Errorf("counted %v", got)
			}
			if want := tt.result == resultAccepted; want != (len(st.told) == 1) {
				t.Errorf("told the agent %v", st.told)
			}
			if want := tt.result != resultAccepted &&
				tt.result != "vrid-unknown"; want != strings.Contains(st.log.String(), "reason="+tt.result) {
				t.Errorf("log %q", st.log.String())
			}
			v := st.View(st.now)
			if tt.result != resultAccepted &&
				(len(v.Refused) != 1 || v.Refused[0].Reason != tt.result || v.Refused[0].Text == "" ||
					v.Refused[0].Device != nowhere) {
				t.Errorf("refused %+v", v.Refused)
			}
		})
	}
}

// TestSpeakerRecordsRefusedSenders checks that a router whose packets are refused before decoding
// still appears among the neighbours.
func TestSpeakerRecordsRefusedSenders(t *testing.T) {
	st := newSpeakerTest(t)
	st.serveGroup(group(func(*fsm.Group) {}))
	st.handlePacket(st.packet(stranger, self, theirs(func(*vrrpcompat.Advert) {}), vrrpcompat.PseudoHeader))
	ah := st.packet(netip.MustParseAddr("10.0.0.8"), vrrpcompat.GroupIPv4,
		theirs(func(a *vrrpcompat.Advert) { a.Version = vrrpcompat.V2 }), vrrpcompat.Plain)
	ah.Reason = wire.ReasonAH
	st.handlePacket(ah)
	var got []string
	for _, n := range st.View(st.now).Neighbours {
		got = append(got, n.Address+" "+n.LastRefusal.Reason)
	}
	if !slices.Equal(got, []string{"10.0.0.8 auth-type", "10.0.0.9 not-multicast"}) || len(st.told) != 0 {
		t.Errorf("neighbours %q, told %v", got, st.told)
	}
}

func TestWireReasonTextIsComplete(t *testing.T) {
	for r := wire.Reason(1); !strings.HasPrefix(r.String(), "reason("); r++ {
		if wireReasonText[r] == "" {
			t.Errorf("%v has no text", r)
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
	st.multicast(stranger, theirs(func(a *vrrpcompat.Advert) { a.Addresses = two }), vrrpcompat.PseudoHeader)
	st.multicast(stranger, theirs(func(a *vrrpcompat.Advert) { a.Addresses = []netip.Addr{two[1], two[0]} }),
		vrrpcompat.PseudoHeader)
	if len(st.told) != 2 || !slices.Equal(st.told[0].Advert.Addresses, two) {
		t.Fatalf("told %v", st.told)
	}
	if got := st.told[0]; got.Group != "web" || got.Link != nowhere || got.From != stranger ||
		got.Advert.Priority != 100 {
		t.Errorf("told %+v", got)
	}
}

// TestSpeakerLearnsChecksum: with checksum auto the adverts get the form of a router outside,
// of no node of the cluster, and the log and the view say of whom.
func TestSpeakerLearnsChecksum(t *testing.T) {
	st := newSpeakerTest(t)
	g := group(func(*fsm.Group) {})
	st.serveGroup(g)
	key := routerKey{port{nowhere, vrrpcompat.IPv4}, 51}
	form := func() vrrpcompat.Checksum { return st.checksumFor(key, g.VRRP, vrrpcompat.GroupIPv4) }

	node := netip.MustParseAddr("10.0.0.2")
	st.SetClusterSources([]netip.Addr{node})
	st.multicast(node, theirs(func(*vrrpcompat.Advert) {}), vrrpcompat.Plain)
	if form() != vrrpcompat.PseudoHeader {
		t.Error("learned from a node of the cluster")
	}
	st.multicast(stranger, theirs(func(*vrrpcompat.Advert) {}), vrrpcompat.Plain)
	if form() != vrrpcompat.Plain || !strings.Contains(st.log.String(), "checksum=plain of=10.0.0.9") {
		t.Errorf("form %v, log %q", form(), st.log.String())
	}
	st.multicast(netip.MustParseAddr("10.0.0.8"), theirs(func(*vrrpcompat.Advert) {}), vrrpcompat.PseudoHeader)
	if form() != vrrpcompat.Plain || !strings.Contains(st.log.String(), "incompatible checksum variants") {
		t.Errorf("form %v, log %q", form(), st.log.String())
	}
	to := st.View(st.now).Routers[0].To
	if want := (api.VRRPDestination{Address: "224.0.0.18", Checksum: "plain", Mirrored: true,
		LearnedFrom: "10.0.0.9"}); len(to) != 1 || to[0] != want {
		t.Errorf("view %+v, want %+v", to, want)
	}

	// What was learned is kept when the group is served anew, and not where the form is written.
	st.serveGroup(group(func(g *fsm.Group) { g.VRRP.Priority = 200 }))
	if form() != vrrpcompat.Plain {
		t.Error("forgot what was learned")
	}
	g.VRRP.Checksum = fsm.ChecksumPseudoHeader
	st.serveGroup(g)
	st.multicast(stranger, theirs(func(*vrrpcompat.Advert) {}), vrrpcompat.Plain)
	if form() != vrrpcompat.PseudoHeader {
		t.Error("mirrors though pseudo-header is written")
	}
}

// TestSpeakerUnicast checks that unicast from peers is accepted, with a checksum variant per peer,
// and that other senders and multicast are refused.
func TestSpeakerUnicast(t *testing.T) {
	st := newSpeakerTest(t)
	other := netip.MustParseAddr("10.0.0.8")
	g := group(func(g *fsm.Group) {
		g.VRRP.Unicast = []fsm.Peer{
			{Addr: stranger, MinTTL: 1, MaxTTL: 255},
			{Addr: other, MinTTL: 255, MaxTTL: 255},
			{Addr: netip.MustParseAddr("fe80::9"), MinTTL: 255, MaxTTL: 255},
		}
	})
	st.serveGroup(g)
	a := theirs(func(*vrrpcompat.Advert) {})
	st.handlePacket(st.packet(stranger, self, a, vrrpcompat.Plain))
	far := st.packet(other, self, a, vrrpcompat.PseudoHeader)
	far.HopLimit = 254
	st.handlePacket(far)
	st.multicast(stranger, a, vrrpcompat.Plain)
	st.handlePacket(st.packet(netip.MustParseAddr("10.0.0.7"), self, a, vrrpcompat.PseudoHeader))
	if got := st.Counts(); got["accepted"] != 1 || got["hop-limit"] != 1 || got["multicast"] != 1 ||
		got["not-a-peer"] != 1 {
		t.Errorf("counted %v", got)
	}
	key := routerKey{port{nowhere, vrrpcompat.IPv4}, 51}
	if got := st.checksumFor(key, g.VRRP, stranger); got != vrrpcompat.Plain {
		t.Errorf("to the teacher: %v", got)
	}
	if got := st.checksumFor(key, g.VRRP, other); got != vrrpcompat.PseudoHeader {
		t.Errorf("to another: %v", got)
	}
	if r := st.View(st.now).Routers; len(r) != 1 || len(r[0].To) != 2 || r[0].To[0].Checksum != "plain" ||
		r[0].To[1].LearnedFrom != "" {
		t.Errorf("view %+v", r)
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
		t.Fatalf("serves %q", got)
	}
	if begun, ended := st.replaceRouters(group(func(*fsm.Group) {}), nil); begun != nil ||
		!slices.Equal(ended, []port{{nowhere, vrrpcompat.IPv6}}) {
		t.Errorf("begun %v, ended %v", begun, ended)
	}
	if got := names(); !slices.Equal(got, []string{"db ipv4 52"}) {
		t.Errorf("serves %q", got)
	}
	if st.multicast(stranger, theirs(func(*vrrpcompat.Advert) {}), vrrpcompat.PseudoHeader); len(st.told) != 0 {
		t.Errorf("told of a group that is gone: %v", st.told)
	}
	if err := st.WatchAdverts(group(func(g *fsm.Group) { g.VRRP.Interval = time.Millisecond }),
		places(group(func(*fsm.Group) {}))); err == nil {
		t.Error("an interval that no advert carries was taken")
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
	st.multicast(stranger, theirs(func(a *vrrpcompat.Advert) {
		a.Version = vrrpcompat.V2
		a.Auth = other
		a.Interval = 200
	}), vrrpcompat.Plain)
	v := st.View(st.now.Add(time.Second))
	r := v.Routers[0]
	if r.Version != "both" || !r.Password || r.MAC != "00:00:5e:00:01:33" || r.Source != "10.0.0.1" || r.Listening ||
		r.IntervalMS != 1000 {
		t.Errorf("router %+v", r)
	}
	if len(v.Neighbours) != 1 {
		t.Fatalf("neighbours %+v", v.Neighbours)
	}
	n := v.Neighbours[0]
	if n.Address != "10.0.0.9" || n.MAC != "02:00:00:00:00:09" || !n.Active || n.Version != 2 || *n.Priority != 100 ||
		n.Auth != "simple password" ||
		n.LastAgoMS != 1000 || n.LastRefusal == nil || n.LastRefusal.Reason != "auth-data" {
		t.Errorf("neighbour %+v", n)
	}
	var fields []string
	for _, d := range n.Differences {
		fields = append(fields, d.Field)
		if strings.Contains(d.Local+d.Remote+d.Advice, "secret") || strings.Contains(d.Remote, "another\x00") ||
			d.Group != "web" {
			t.Errorf("difference %+v", d)
		}
	}
	if !slices.Equal(fields, []string{"auth", "interval"}) {
		t.Errorf("differences %q", fields)
	}
	st.SetClusterSources([]netip.Addr{stranger})
	if n := st.View(st.now).Neighbours[0]; !n.InCluster || n.Differences != nil {
		t.Errorf("a node of the cluster: %+v", n)
	}
}

// TestSpeakerPostsSourceChanges: the agent is told where adverts come from, each time that the
// transport says so; that tells when a source is none any more, so what it said last is
// not forgotten with the last group on a device.
func TestSpeakerPostsSourceChanges(t *testing.T) {
	st := newSpeakerTest(t)
	g := group(func(*fsm.Group) {})
	st.serveGroup(g)
	st.sourceChanged(nowhere, vrrpcompat.IPv4, netip.Addr{}, netip.Addr{})
	st.sourceChanged(nowhere, vrrpcompat.IPv4, netip.Addr{}, self)
	st.sourceChanged(nowhere, vrrpcompat.IPv4, stranger, stranger.Next())
	must.Do(t, st.WatchAdverts(g, nil))
	_ = st.WatchAdverts(g, places(g)) // the device is not there
	want := []string{"q-none ipv4 to invalid IP from 10.0.0.1", "q-none ipv4 to invalid IP from invalid IP",
		"q-none ipv4 to invalid IP from 10.0.0.1", "q-none ipv4 to 10.0.0.9 from 10.0.0.10"}
	if !slices.Equal(st.sources, want) {
		t.Errorf("told %q, want %q", st.sources, want)
	}
	if r := st.View(st.now).Routers; len(r) != 1 || r[0].Source != self.String() {
		t.Errorf("routers %+v", r)
	}
}
