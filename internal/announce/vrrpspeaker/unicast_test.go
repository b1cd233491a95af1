package vrrpspeaker

import (
	"log/slog"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/background"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vrrpcompat"
)

// TestSpeakerUnicastSource checks that, with unicast peers, the per-peer source addresses are
// displayed and are used to recognise reflected local adverts.
func TestSpeakerUnicastSource(t *testing.T) {
	st := newSpeakerTest(t)
	mine := netip.MustParseAddr("198.51.100.1")
	far := netip.MustParseAddr("203.0.113.9")
	g := group(func(g *fsm.Group) {
		for _, a := range []netip.Addr{stranger, far, mine} {
			g.VRRP.Unicast = append(g.VRRP.Unicast, fsm.Peer{Addr: a, MinTTL: 1, MaxTTL: 255})
		}
	})
	st.serveGroup(g) // and multicast from self
	if r := st.View(st.now).Routers[0]; r.Source != "" {
		t.Errorf("shows %s, and can speak to no peer", r.Source)
	}
	st.sourceChanged(nowhere, vrrpcompat.IPv4, far, mine)
	if r := st.View(st.now).Routers[0]; r.Source != mine.String() {
		t.Errorf("shows %s, want %v", r.Source, mine)
	}
	st.handlePacket(st.packet(mine, self, theirs(func(*vrrpcompat.Advert) {}), vrrpcompat.PseudoHeader))
	if got := st.Counts(); got["own-source"] != 1 || len(st.told) > 0 {
		t.Errorf("our own advert, sent back: counted %v, told %v", got, st.told)
	}
	if n := st.View(st.now).Neighbours; len(n) > 0 {
		t.Errorf("takes itself for a neighbour: %+v", n)
	}
	st.sourceChanged(nowhere, vrrpcompat.IPv4, far, netip.Addr{})
	st.handlePacket(st.packet(mine, self, theirs(func(*vrrpcompat.Advert) {}), vrrpcompat.PseudoHeader))
	if len(st.told) != 1 {
		t.Errorf("an address that is ours no more: told %v", st.told)
	}
}

// TestSpeakerFollowsPeers checks that the agent receives the source address for every unicast peer
// of every group on an interface, and a retraction once no group uses the peer.
func TestSpeakerFollowsPeers(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("this test listens for VRRP on the loopback device and needs root")
	}
	type news struct{ peer, source netip.Addr }
	told := make(chan news, 64)
	s := must.Get(New(Config{
		IsVirtual: func(netip.Addr) bool { return false },
		Via:       func(string, vrrpcompat.Family, vrrpcompat.VRID) (string, bool) { return "", false },
		Post: func(ev core.Event) {
			if ev, ok := ev.(core.SourceChanged); ok {
				told <- news{ev.Peer, ev.Addr}
			}
		},
		Log: slog.New(slog.DiscardHandler),
	}))(t)
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	background.Run(t, s.Run)
	last := map[netip.Addr]netip.Addr{}
	wait := func(what string, ok func() bool) {
		t.Helper()
		for deadline := time.After(eventually.Slack); !ok(); {
			select {
			case n := <-told:
				last[n.peer] = n.source
			case <-deadline:
				t.Fatalf("%s: told %v", what, last)
			}
		}
	}
	serve := func(name string, id uint8, peers ...netip.Addr) {
		t.Helper()
		g := group(func(g *fsm.Group) {
			g.Name = name
			g.VRRP.ID = id
		})
		at := []vipctl.Address{{Link: "lo", Prefix: vip}}
		for _, p := range peers {
			g.VRRP.Unicast = append(g.VRRP.Unicast, fsm.Peer{Addr: p, MinTTL: 1, MaxTTL: 255})
		}
		if len(peers) == 0 {
			at = nil
		}
		must.Do(t, s.WatchAdverts(g, at))
	}
	us := netip.MustParseAddr("127.0.0.1")
	a := netip.MustParseAddr("127.0.0.7")
	b := netip.MustParseAddr("127.0.0.8")
	c := netip.MustParseAddr("127.0.0.9")
	serve("web", 51, a, b)
	serve("db", 52, b, c)
	wait("two groups", func() bool {
		return last[a] == us && last[b] == us && last[c] == us && last[netip.Addr{}] == us
	})
	serve("web", 51)
	wait("one group is gone", func() bool { return !last[a].IsValid() })
	if last[b] != us || last[c] != us {
		t.Errorf("told %v, and the other group is there", last)
	}
	serve("db", 52)
	wait("both are gone", func() bool { return !last[b].IsValid() && !last[c].IsValid() })
}
