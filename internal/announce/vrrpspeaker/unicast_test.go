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
	ownSource := netip.MustParseAddr("198.51.100.1")
	far := netip.MustParseAddr("203.0.113.9")
	g := group(func(g *fsm.Group) {
		for _, a := range []netip.Addr{external, far, ownSource} {
			g.VRRP.Unicast = append(g.VRRP.Unicast, fsm.UnicastPeer{Addr: a, MinTTL: 1, MaxTTL: 255})
		}
	})
	st.serveGroup(g) // also sets the multicast source to self
	if r := st.View(st.now).Routers[0]; r.Source != "" {
		t.Errorf("source in View() while no peer has one = %s, want none", r.Source)
	}
	st.sourceChanged(missingLink, vrrpcompat.IPv4, far, ownSource)
	if r := st.View(st.now).Routers[0]; r.Source != ownSource.String() {
		t.Errorf("source in View() = %s, want the source for the peer, %v", r.Source, ownSource)
	}
	st.handlePacket(st.packet(ownSource, self, externalAdvert(func(*vrrpcompat.Advert) {}),
		vrrpcompat.ChecksumPseudoHeader))
	if got := st.Counts(); got["own-source"] != 1 || len(st.posted) > 0 {
		t.Errorf("after a reflected own advert: Counts() = %v, posted = %v; want one own-source and nothing posted",
			got, st.posted)
	}
	if n := st.View(st.now).Neighbours; len(n) > 0 {
		t.Errorf("View().Neighbours after a reflected own advert = %+v, want none", n)
	}
	st.sourceChanged(missingLink, vrrpcompat.IPv4, far, netip.Addr{})
	st.handlePacket(st.packet(ownSource, self, externalAdvert(func(*vrrpcompat.Advert) {}),
		vrrpcompat.ChecksumPseudoHeader))
	if len(st.posted) != 1 {
		t.Errorf("posted adverts after one from a former own address = %v, want one", st.posted)
	}
}

// TestSpeakerFollowsPeers checks that the agent receives the source address for every unicast peer
// of every group on an interface, and a retraction once no group uses the peer.
func TestSpeakerFollowsPeers(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("this test listens for VRRP on the loopback device and needs root")
	}
	type sourceChange struct{ peer, source netip.Addr }
	posted := make(chan sourceChange, 64)
	s := must.Get(New(Config{
		IsVirtual: func(netip.Addr) bool { return false },
		Via:       func(string, vrrpcompat.Family, vrrpcompat.VRID) (string, bool) { return "", false },
		Post: func(ev core.Event) {
			if ev, ok := ev.(core.SourceChanged); ok {
				posted <- sourceChange{ev.Peer, ev.Addr}
			}
		},
		Log: slog.New(slog.DiscardHandler),
	}))(t)
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Errorf("Close() = %v, want nil", err)
		}
	})
	background.Run(t, s.Run)
	last := map[netip.Addr]netip.Addr{}
	wait := func(what string, ok func() bool) {
		t.Helper()
		for deadline := time.After(eventually.Slack); !ok(); {
			select {
			case n := <-posted:
				last[n.peer] = n.source
			case <-deadline:
				t.Fatalf("timed out waiting for %s; last posted source by peer: %v", what, last)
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
			g.VRRP.Unicast = append(g.VRRP.Unicast, fsm.UnicastPeer{Addr: p, MinTTL: 1, MaxTTL: 255})
		}
		if len(peers) == 0 {
			at = nil
		}
		must.Do(t, s.WatchAdverts(g, at))
	}
	loopback := netip.MustParseAddr("127.0.0.1")
	a := netip.MustParseAddr("127.0.0.7")
	b := netip.MustParseAddr("127.0.0.8")
	c := netip.MustParseAddr("127.0.0.9")
	serve("web", 51, a, b)
	serve("db", 52, b, c)
	wait("source 127.0.0.1 for multicast and all peers", func() bool {
		return last[a] == loopback && last[b] == loopback && last[c] == loopback && last[netip.Addr{}] == loopback
	})
	serve("web", 51)
	wait("the source for the removed group's peer to be retracted", func() bool { return !last[a].IsValid() })
	if last[b] != loopback || last[c] != loopback {
		t.Errorf("sources by peer after removing web = %v, want 127.0.0.1 for both peers of db", last)
	}
	serve("db", 52)
	wait("the sources for all peers to be retracted", func() bool { return !last[b].IsValid() && !last[c].IsValid() })
}
