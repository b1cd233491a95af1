package vrrpcompat

import (
	"math/big"
	"strings"
	"testing"
	"time"
)

// TestTimers checks the timer formulas of RFC 9568, section 6.1, against precomputed values.
func TestTimers(t *testing.T) {
	cases := []struct {
		priority   Priority
		active     Centis
		skew, down time.Duration
	}{
		{100, 100, 609375 * time.Microsecond, 3609375 * time.Microsecond},
		{254, 100, 7812500, 3007812500},
		{PriorityOwner, 100, 3906250, 3003906250},
		{PriorityRelease, 100, time.Second, 4 * time.Second},
		{PriorityOwner, 1, 39063, 30039063}, // 39062.5 ns is rounded up
		{254, 1, 78125, 30078125},
		{1, 4095, 40790039063, 163640039063}, // 40790039062.5 ns
		{PriorityRelease, 4095, 40950 * time.Millisecond, 163800 * time.Millisecond},
	}
	for _, c := range cases {
		if got := SkewTime(c.priority, c.active); got != c.skew {
			t.Errorf("SkewTime(%d, %d) = %d ns, want %d", c.priority, c.active, got, c.skew)
		}
		if got := V3.DownInterval(c.priority, c.active); got != c.down {
			t.Errorf("V3.DownInterval(%d, %d) = %d ns, want %d", c.priority, c.active, got, c.down)
		}
	}
}

// TestSkewTimeIsExact compares SkewTime with exact fractions. It must never be early, must be less
// than a nanosecond late, and must not be longer for a higher priority.
func TestSkewTimeIsExact(t *testing.T) {
	for p := range 256 {
		for c := Centis(1); c <= MaxCentis; c += 7 {
			got := SkewTime(Priority(p), c)
			exact := big.NewRat(int64(256-p)*int64(c)*int64(Centi), 256)
			late := new(big.Rat).Sub(new(big.Rat).SetInt64(int64(got)), exact)
			if late.Sign() < 0 || late.Cmp(big.NewRat(1, 1)) >= 0 {
				t.Fatalf("SkewTime(%d, %d) = %d ns, want %s rounded up", p, c, got, exact.FloatString(3))
			}
			if p > 0 && got >= SkewTime(Priority(p-1), c) {
				t.Fatalf("SkewTime(%d, %d) = %v, want less than for priority %d", p, c, got, p-1)
			}
		}
	}
}

func TestVersion3Interval(t *testing.T) {
	for d, want := range map[time.Duration]Centis{
		10 * time.Millisecond: 1, 500 * time.Millisecond: 50, time.Second: 100, 40950 * time.Millisecond: 4095,
	} {
		got, err := IntervalOf(V3, d)
		if err != nil || got != want || got.Duration() != d {
			t.Errorf("IntervalOf(V3, %s) = %d, %v; want %d", d, got, err, want)
		}
	}
	for d, want := range map[time.Duration]string{
		0:                          "10ms to 40.95s",
		-time.Second:               "10ms to 40.95s",
		10*time.Millisecond - 1:    "10ms to 40.95s",
		40950*time.Millisecond + 1: "10ms to 40.95s",
		655370 * time.Millisecond:  "10ms to 40.95s", // would overflow 16 bits
		15 * time.Millisecond:      "use 10ms or 20ms",
		time.Second + 1:            "use 1s or 1.01s",
	} {
		if got, err := IntervalOf(V3, d); err == nil || got != 0 || !strings.Contains(err.Error(), want) {
			t.Errorf("IntervalOf(V3, %s) = %d, %v; want an error with %q", d, got, err, want)
		}
	}
}

func TestIntervalOfVersion2(t *testing.T) {
	for d, want := range map[time.Duration]Centis{time.Second: 100, 255 * time.Second: 25500} {
		if got, err := IntervalOf(V2, d); err != nil || got != want || got.Duration() != d {
			t.Errorf("IntervalOf(2, %s) = %d, %v; want %d", d, got, err, want)
		}
	}
	for d, want := range map[time.Duration]string{
		0:                       "1s to 4m15s",
		999 * time.Millisecond:  "1s to 4m15s",
		256 * time.Second:       "1s to 4m15s",
		1500 * time.Millisecond: "use 1s or 2s",
	} {
		if got, err := IntervalOf(V2, d); err == nil || got != 0 || !strings.Contains(err.Error(), want) {
			t.Errorf("IntervalOf(2, %s) = %d, %v; want an error with %q", d, got, err, want)
		}
	}
	if _, err := IntervalOf(0, time.Second); err == nil || !strings.Contains(err.Error(), "unsupported VRRP") {
		t.Errorf("IntervalOf(version 0) error = %v, want unsupported VRRP version", err)
	}
}

// TestTimersOfBothVersions checks that the skew is a fraction of one second in version 2 (RFC 3768,
// section 6.1), and of the Active router's interval in version 3 (RFC 9568, section 6.1).
func TestTimersOfBothVersions(t *testing.T) {
	for _, c := range []struct {
		v                    Version
		p                    Priority
		active               Centis
		skew, down, takeover time.Duration
	}{
		{V3, 100, 100, 609375 * time.Microsecond, 3609375 * time.Microsecond, 2609375 * time.Microsecond},
		{V2, 100, 100, 609375 * time.Microsecond, 3609375 * time.Microsecond, 2609375 * time.Microsecond},
		{V3, 254, 300, 23437500, 9023437500, 6023437500},
		{V2, 254, 300, 7812500, 9007812500, 6007812500},
		{V2, PriorityOwner, 25500, 3906250, 765003906250, 510003906250},
		{V2, 1, 100, 996093750, 3996093750, 2996093750},
	} {
		if got := c.v.Skew(c.p, c.active); got != c.skew {
			t.Errorf("V%v.Skew(%d, %d) = %d ns, want %d", c.v, c.p, c.active, got, c.skew)
		}
		if got := c.v.DownInterval(c.p, c.active); got != c.down {
			t.Errorf("V%v.DownInterval(%d, %d) = %d ns, want %d", c.v, c.p, c.active, got, c.down)
		}
		if got := c.v.EarliestTakeover(c.p, c.active); got != c.takeover {
			t.Errorf("V%v.EarliestTakeover(%d, %d) = %d ns, want %d", c.v, c.p, c.active, got, c.takeover)
		}
		if !c.v.BackupTakesOverWithin(c.p, c.active, c.takeover) ||
			c.v.BackupTakesOverWithin(c.p, c.active, c.takeover-1) {
			t.Errorf("V%v.BackupTakesOverWithin(%d, %d, worst) does not change at worst = %v, want true from exactly then",
				c.v, c.p, c.active, c.takeover)
		}
	}
}

func TestRoundUpToSeconds(t *testing.T) {
	for c, want := range map[Centis]Centis{1: 100, 99: 100, 100: 100, 101: 200, 4095: 4100} {
		if got := c.roundUpToSeconds(); got != want || !got.isValidFor(V2) {
			t.Errorf("Centis(%d).roundUpToSeconds() = %d, want %d, valid in version 2", c, got, want)
		}
	}
}

func TestFamilies(t *testing.T) {
	for _, c := range []struct {
		f           Family
		name, group string
	}{{IPv4, "ipv4", "224.0.0.18"}, {IPv6, "ipv6", "ff02::12"}} {
		if c.f.String() != c.name || c.f.Group().String() != c.group || FamilyOf(c.f.Group()) != c.f {
			t.Errorf("family %v has group %v, want name %s and group %s of the same family",
				c.f, c.f.Group(), c.name, c.group)
		}
	}
	if Family(0).Group().IsValid() || Family(0).String() != "family(0)" {
		t.Errorf("Family(0) has name %q and group %v, want family(0) and no group", Family(0), Family(0).Group())
	}
}
