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
		var limiter advertLimiter
		for i := range 1000 {
			now := start.Add(time.Duration(i) * interval.Duration())
			v3 := advert(100, interval)
			v2 := advert(100, interval)
			v2.Version = vrrpcompat.V2
			if !limiter.allow(now, source(1), v3) || !limiter.allow(now, source(1), v2) {
				t.Fatalf("allow(regular advert %d at interval %s) = false, want true", i, interval.Duration())
			}
		}
	}
}

// TestLimiterAllowsChanges checks that a changed advert is forwarded immediately, including a
// release right after a regular advert.
func TestLimiterAllowsChanges(t *testing.T) {
	var limiter advertLimiter
	for i, p := range []vrrpcompat.Priority{100, 200, 0, 100} {
		if !limiter.allow(start.Add(time.Duration(i)), source(1), advert(p, 100)) {
			t.Errorf("allow(advert with the changed priority %d) = false, want true", p)
		}
	}
	var repeated advertLimiter
	repeated.allow(start, source(1), advert(100, 100))
	if repeated.allow(start.Add(99*time.Millisecond), source(1), advert(100, 100)) {
		t.Error("allow(repeated advert within a tenth of the interval) = true, want false")
	}
	if !repeated.allow(start.Add(100*time.Millisecond), source(1), advert(100, 100)) {
		t.Error("allow(repeated advert after a tenth of the interval) = false, want true")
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
		"one source, 10ms interval": func(i int) (netip.Addr, vrrpcompat.Advert) {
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
		var limiter advertLimiter
		regular := netip.MustParseAddr("10.0.0.9")
		passed := 0
		missed := 0
		limiter.allow(start, regular, advert(150, 100))
		limiter.allow(start.Add(time.Second), regular, advert(150, 100))
		begin := start.Add(time.Second)
		for i := range 10000 * seconds {
			now := begin.Add(time.Duration(i) * 100 * time.Microsecond)
			from, a := next(i)
			if limiter.allow(now, from, a) {
				passed++
			}
			if i%10000 == 9999 && !limiter.allow(now, regular, advert(150, 100)) {
				missed++
			}
		}
		if missed > 0 {
			t.Errorf("%s: %d of %d adverts from a regular router were dropped, want none", name, missed, seconds)
		}
		if limit := seconds*(maxSenders*1000/10+maxNewSendersPerSecond) + maxNewSendersPerSecond; passed > limit ||
			passed == 0 {
			t.Errorf("%s: %d flood adverts were allowed in %d s, want 1 to %d", name, passed, seconds, limit)
		}
		if len(limiter.senders) > maxSenders {
			t.Errorf("%s: the limiter tracks %d senders, want at most %d", name, len(limiter.senders), maxSenders)
		}
	}
}

// TestLimiterEvictsForgedSenders checks that a new router is admitted once a flood of forged
// sources has ended.
func TestLimiterEvictsForgedSenders(t *testing.T) {
	var limiter advertLimiter
	for i := range 60000 {
		limiter.allow(start.Add(time.Duration(i)*100*time.Microsecond), source(i), advert(200, 100))
	}
	over := start.Add(7 * time.Second)
	if !limiter.allow(over, netip.MustParseAddr("10.0.0.9"), advert(150, 100)) {
		t.Error("allow(new router after the flood) = false, want true")
	}
}
