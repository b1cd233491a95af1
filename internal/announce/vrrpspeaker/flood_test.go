package vrrpspeaker

import (
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/node"
	"github.com/quorate/quorate/vrrpcompat"
)

// A flooded is a router of its own behind the speaker's ears, in virtual time: packets go
// in where the socket hands them over, and adverts come out where they would be sent.
type flooded struct {
	*speakerTest
	core    *node.Standalone
	at      election.Instant
	steps   int // of the core, because of an advert
	adverts []election.Instant
}

func newFlooded(t testing.TB, groups ...fsm.Group) *flooded {
	f := &flooded{speakerTest: newSpeakerTest(t), at: election.Instant(start)}
	f.core = node.NewStandalone(core.StandaloneConfig{
		Node:      "n1",
		StartedAt: f.at,
		Document:  fsm.Document{MaxHold: time.Second, Groups: groups},
	})
	f.cfg.Post = func(ev core.Event) {
		if _, advert := ev.(core.AdvertReceived); advert {
			f.steps++
			f.step(ev)
		}
	}
	for _, g := range groups {
		f.serveGroup(g)
	}
	f.step(core.SourceChanged{Link: nowhere, Family: vrrpcompat.IPv4, Addr: self})
	for end := f.at.Add(5 * time.Second); f.at < end; {
		f.wait(time.Millisecond)
	}
	if st := f.core.Status(f.at); st.VIPs[0].State != "active" {
		t.Fatalf("not Active before the flood: %+v", st.VIPs[0])
	}
	f.adverts = nil
	return f
}

// wait lets the time pass, and the core look at the clock when it wants to.
func (f *flooded) wait(d time.Duration) {
	f.at = f.at.Add(d)
	if !f.at.Before(f.core.NextWakeup()) {
		f.step(core.TimerFired{})
	}
}

// step has the core take the event, and does what it says at once.
func (f *flooded) step(ev core.Event) {
	for _, e := range f.core.Step(f.at, ev) {
		switch e := e.(type) {
		case core.ResolveLinks:
			f.step(core.LinksResolved{Group: e.Group.Name, Gen: e.Gen, Addrs: places(e.Group)})
		case core.Probe:
			f.step(core.Probed{Group: e.Group, Gen: e.Gen})
		case core.Ensure:
			f.step(core.EnsureResult{Group: e.Group, Gen: e.Gen})
		case core.Advertise:
			if e.VRRP.Priority > 0 {
				f.adverts = append(f.adverts, f.at)
			}
		}
	}
}

// TestFloodDelaysNoAdvert checks that 10,000 adverts per second, of any content and from any
// source, cause few events in the core and few extra replies, and delay no regular advert.
// Malformed adverts must not reach the core at all.
func TestFloodDelaysNoAdvert(t *testing.T) {
	const seconds, interval, lower = 5, time.Second, 100
	floods := map[string]struct {
		from  func(i int) netip.Addr
		say   func(i int, a *vrrpcompat.Advert)
		bad   bool
		steps int // at most, in a second
	}{
		"damaged": {from: func(int) netip.Addr { return source(1) }, say: func(int, *vrrpcompat.Advert) {}, bad: true},
		"one router": {from: func(int) netip.Addr { return source(1) }, say: func(int, *vrrpcompat.Advert) {},
			steps: maxPerInterval},
		"one that changes its mind": {
			from:  func(int) netip.Addr { return source(1) },
			say:   func(i int, a *vrrpcompat.Advert) { a.Priority = vrrpcompat.Priority(1 + i%lower) },
			steps: maxPerInterval,
		},
		"one in a hurry": {from: func(int) netip.Addr { return source(1) },
			say: func(i int, a *vrrpcompat.Advert) {
				a.Priority = vrrpcompat.Priority(1 + i%lower)
				a.Interval = 1
			},
			steps: int(time.Second / (minInterval / maxPerInterval))},
		"forged sources": {from: source, say: func(int, *vrrpcompat.Advert) {}, steps: maxNewSendersPerSecond},
		"sixteen in a hurry": {from: func(i int) netip.Addr { return source(i % maxSenders) },
			say: func(i int, a *vrrpcompat.Advert) {
				a.Priority = vrrpcompat.Priority(1 + i%lower)
				a.Interval = 1
			},
			steps: maxSenders*int(time.Second/(minInterval/maxPerInterval)) + maxNewSendersPerSecond},
	}
	for name, tc := range floods {
		t.Run(name, func(t *testing.T) {
			f := newFlooded(t, group(func(g *fsm.Group) {
				g.VRRP.Priority = 200
				g.VRRP.Interval = interval
			}))
			began := f.at
			for i := range 10000 * seconds {
				p := f.packet(tc.from(i), vrrpcompat.GroupIPv4,
					theirs(func(a *vrrpcompat.Advert) { a.Priority = lower; tc.say(i, a) }), vrrpcompat.PseudoHeader)
				p.Arrival = f.at
				if tc.bad {
					p.Payload[6] ^= 1
				}
				f.handlePacket(p)
				f.wait(100 * time.Microsecond)
			}
			if most := tc.steps*seconds + maxNewSendersPerSecond + maxBurst; f.steps > most ||
				(f.steps == 0) != tc.bad || tc.bad && f.steps > 0 {
				t.Errorf("%d steps, want at most %d", f.steps, most)
			}
			last := began
			for _, at := range append(f.adverts, f.at) {
				if gap := at.Sub(last); gap > interval+time.Millisecond {
					t.Errorf("no advert for %s", gap)
				}
				last = at
			}
			if most := (1 + maxPerInterval) * (seconds + 1); len(f.adverts) > most {
				t.Errorf("%d adverts in %d s, want at most %d", len(f.adverts), seconds, most)
			}
			t.Logf("%d steps, %d adverts in %d s", f.steps, len(f.adverts), seconds)
		})
	}
}
