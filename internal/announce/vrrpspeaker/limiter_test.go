package vrrpspeaker

import (
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/vrrpcompat"
)

const start election.Instant = 1e12

func source(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)}) }

func advert(p vrrpcompat.Priority, interval vrrpcompat.Centis) vrrpcompat.Advert {
	return vrrpcompat.Advert{Version: vrrpcompat.V3, VRID: 51, Priority: p, Interval: interval}
}

// TestLimiterAllowsRegularAdverts checks that a router that keeps to its interval is never limited,
// at any interval, even if it sends both versions.
func TestLimiterAllowsRegularAdverts(t *testing.T) {
	for _, interval := range []vrrpcompat.Centis{1, 9, 10, 100, vrrpcompat.MaxCentis} {
		var r advertLimiter
		for i := range 1000 {
			now := start.Add(time.Duration(i) * interval.Duration())
			v3 := advert(100, interval)
			v2 := advert(100, interval)
			v2.Version = vrrpcompat.V2
			if !r.allow(now, source(1), v3) || !r.allow(now, source(1), v2) {
				t.Fatalf("interval %s: advert %d held back", interval.Duration(), i)
			}
		}
	}
}

// TestLimiterAllowsChanges checks that a changed advert is forwarded immediately, including a
// release right after a regular advert.
func TestLimiterAllowsChanges(t *testing.T) {
	var r advertLimiter
	for i, p := range []vrrpcompat.Priority{100, 200, 0, 100} {
		if !r.allow(start.Add(time.Duration(i)), source(1), advert(p, 100)) {
			t.Errorf("priority %d was held back", p)
		}
	}
	var again advertLimiter
	again.allow(start, source(1), advert(100, 100))
	if again.allow(start.Add(99*time.Millisecond), source(1), advert(100, 100)) {
		t.Error("the same once more within a tenth of the interval")
	}
	if !again.allow(start.Add(100*time.Millisecond), source(1), advert(100, 100)) {
		t.Error("a tenth of the interval later it was held back")
	}
}

// TestLimiterBoundsFloods checks that any flood of 10,000 adverts per second is forwarded at a
// bounded rate, without starving a known router.
func TestLimiterBoundsFloods(t *testing.T) {
	floods := map[string]func(i int) (netip.Addr, vrrpcompat.Advert){
		"one source": func(int) (netip.Addr, vrrpcompat.Advert) { return source(1), advert(200, 100) },
		"one source, changing": func(i int) (netip.Addr, vrrpcompat.Advert) {
			return source(1), advert(vrrpcompat.Priority(i%250), 100)
		},
		"one source, impatient": func(i int) (netip.Addr, vrrpcompat.Advert) {
			return source(1), advert(vrrpcompat.Priority(i%250), 1)
		},
		"many sources": func(i int) (netip.Addr, vrrpcompat.Advert) {
			return source(i % 60000), advert(200, 100)
		},
		"many, each twice": func(i int) (netip.Addr, vrrpcompat.Advert) {
			return source(i / 2 % 60000), advert(200, 100)
		},
	}
	const seconds = 10
	for name, next := range floods {
		var r advertLimiter
		honest := netip.MustParseAddr("10.0.0.9")
		passed := 0
		missed := 0
		r.allow(start, honest, advert(150, 100))
		r.allow(start.Add(time.Second), honest, advert(150, 100))
		begin := start.Add(time.Second)
		for i := range 10000 * seconds {
			now := begin.Add(time.Duration(i) * 100 * time.Microsecond)
			from, a := next(i)
			if r.allow(now, from, a) {
				passed++
			}
			if i%10000 == 9999 && !r.allow(now, honest, advert(150, 100)) {
				missed++
			}
		}
		if missed > 0 {
			t.Errorf("%s: %d of %d adverts of another router were held back", name, missed, seconds)
		}
		if most := seconds*(maxSenders*1000/10+maxNewSendersPerSecond) + maxNewSendersPerSecond; passed > most ||
			passed == 0 {
			t.Errorf("%s: %d went on in %d s, want 1 to %d", name, passed, seconds, most)
		}
		if len(r.senders) > maxSenders {
			t.Errorf("%s: %d speakers are remembered", name, len(r.senders))
		}
	}
}

// TestLimiterEvictsForgedSenders checks that a new router is admitted once a flood of forged
// sources has ended.
func TestLimiterEvictsForgedSenders(t *testing.T) {
	var r advertLimiter
	for i := range 60000 {
		r.allow(start.Add(time.Duration(i)*100*time.Microsecond), source(i), advert(200, 100))
	}
	over := start.Add(7 * time.Second)
	if !r.allow(over, netip.MustParseAddr("10.0.0.9"), advert(150, 100)) {
		t.Error("a router that came after the flood was held back")
	}
}
