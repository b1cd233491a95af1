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

// A floodTest connects a Speaker to a standalone router core in virtual time, without sockets.
type floodTest struct {
	*speakerTest
	core    *node.Standalone
	at      election.Instant
	steps   int // number of adverts that reached the core
	adverts []election.Instant
}

func newFloodTest(t testing.TB, groups ...fsm.Group) *floodTest {
	f := &floodTest{speakerTest: newSpeakerTest(t), at: election.Instant(start)}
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
	f.step(core.SourceChanged{Link: missingLink, Family: vrrpcompat.IPv4, Addr: self})
	for end := f.at.Add(5 * time.Second); f.at < end; {
		f.wait(time.Millisecond)
	}
	if st := f.core.Status(f.at); st.VIPs[0].State != "active" {
		t.Fatalf("group status before the flood = %+v, want state active", st.VIPs[0])
	}
	f.adverts = nil
	return f
}

// wait advances the clock by d, and fires the core's timer if it is due.
func (f *floodTest) wait(d time.Duration) {
	f.at = f.at.Add(d)
	if !f.at.Before(f.core.NextWakeup()) {
		f.step(core.TimerFired{})
	}
}

// step delivers the event to the core and completes its effects immediately.
func (f *floodTest) step(ev core.Event) {
	for _, e := range f.core.Step(f.at, ev) {
		switch e := e.(type) {
		case core.ResolveLinks:
			f.step(core.LinksResolved{Group: e.Group.Name, Gen: e.Gen, Addrs: addressesOf(e.Group)})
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
		edit  func(i int, a *vrrpcompat.Advert)
		bad   bool
		steps int // maximum number of adverts per second that may reach the core
	}{
		"damaged": {from: func(int) netip.Addr { return source(1) }, edit: func(int, *vrrpcompat.Advert) {}, bad: true},
		"one router": {from: func(int) netip.Addr { return source(1) }, edit: func(int, *vrrpcompat.Advert) {},
			steps: maxPerInterval},
		"one router with a changing priority": {
			from:  func(int) netip.Addr { return source(1) },
			edit:  func(i int, a *vrrpcompat.Advert) { a.Priority = vrrpcompat.Priority(1 + i%lower) },
			steps: maxPerInterval,
		},
		"one router with a short interval": {from: func(int) netip.Addr { return source(1) },
			edit: func(i int, a *vrrpcompat.Advert) {
				a.Priority = vrrpcompat.Priority(1 + i%lower)
				a.Interval = 1
			},
			steps: int(time.Second / (minInterval / maxPerInterval))},
		"forged sources": {from: source, edit: func(int, *vrrpcompat.Advert) {}, steps: maxNewSendersPerSecond},
		"sixteen routers with a short interval": {from: func(i int) netip.Addr { return source(i % maxSenders) },
			edit: func(i int, a *vrrpcompat.Advert) {
				a.Priority = vrrpcompat.Priority(1 + i%lower)
				a.Interval = 1
			},
			steps: maxSenders*int(time.Second/(minInterval/maxPerInterval)) + maxNewSendersPerSecond},
	}
	for name, tc := range floods {
		t.Run(name, func(t *testing.T) {
			f := newFloodTest(t, group(func(g *fsm.Group) {
				g.VRRP.Priority = 200
				g.VRRP.Interval = interval
			}))
			began := f.at
			for i := range 10000 * seconds {
				a := externalAdvert(func(a *vrrpcompat.Advert) {
					a.Priority = lower
					tc.edit(i, a)
				})
				p := f.packet(tc.from(i), vrrpcompat.GroupIPv4, a, vrrpcompat.ChecksumPseudoHeader)
				p.Arrival = f.at
				if tc.bad {
					p.Payload[6] ^= 1
				}
				f.handlePacket(p)
				f.wait(100 * time.Microsecond)
			}
			if limit := tc.steps*seconds + maxNewSendersPerSecond + maxBurst; f.steps > limit ||
				(f.steps == 0) != tc.bad || tc.bad && f.steps > 0 {
				t.Errorf("%d adverts reached the core, want 1 to %d of a valid flood and none of a corrupt one",
					f.steps, limit)
			}
			last := began
			for _, at := range append(f.adverts, f.at) {
				if gap := at.Sub(last); gap > interval+time.Millisecond {
					t.Errorf("gap between outgoing adverts during the flood = %s, want at most %s", gap, interval)
				}
				last = at
			}
			if limit := (1 + maxPerInterval) * (seconds + 1); len(f.adverts) > limit {
				t.Errorf("sent %d adverts in %d s of flood, want at most %d", len(f.adverts), seconds, limit)
			}
			t.Logf("%d steps, %d adverts in %d s", f.steps, len(f.adverts), seconds)
		})
	}
}
