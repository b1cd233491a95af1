package humanize

import (
	"testing"
)

func TestDurationFormats(t *testing.T) {
	for _, tc := range []struct {
		ms                          float64
		precise, fixed, short, bare string
	}{
		{0, "0 ms", "0.0 ms", "0.0 ms", "0"},
		{0.04, "0 ms", "0.0 ms", "0.0 ms", "0"},
		{4, "4 ms", "4.0 ms", "4.0 ms", "4"},
		{9.54, "9.5 ms", "9.5 ms", "9.5 ms", "9.5"},
		{83.333, "83.3 ms", "83.3 ms", "83 ms", "83"},
		{100, "100 ms", "100.0 ms", "100 ms", "100"},
		{2010, "2.01 s", "2010.0 ms", "2010 ms", "2010"},
		{45_006, "45.01 s", "45006.0 ms", "45.0 s", "45006"},
		{60_000, "1 min", "60000.0 ms", "60.0 s", "60000"},
		{90_000, "90 s", "90000.0 ms", "90.0 s", "90000"},
	} {
		if got := PreciseDuration(tc.ms); got != tc.precise {
			t.Errorf("PreciseDuration(%v) = %q, want %q", tc.ms, got, tc.precise)
		}
		if got := FixedMillis(tc.ms); got != tc.fixed {
			t.Errorf("FixedMillis(%v) = %q, want %q", tc.ms, got, tc.fixed)
		}
		if got := ShortDuration(tc.ms); got != tc.short {
			t.Errorf("ShortDuration(%v) = %q, want %q", tc.ms, got, tc.short)
		}
		if got := BareMillis(tc.ms); got != tc.bare {
			t.Errorf("BareMillis(%v) = %q, want %q", tc.ms, got, tc.bare)
		}
	}
}

func TestAgo(t *testing.T) {
	for ms, want := range map[float64]string{1200: "1.2 s ago", 61_000: "1m1s ago", 3_600_400: "1h0m0s ago"} {
		if got := Ago(ms); got != want {
			t.Errorf("Ago(%v) = %q, want %q", ms, got, want)
		}
	}
}

func TestCount(t *testing.T) {
	for n, want := range map[int]string{0: "0 voters", 1: "1 voter", 2: "2 voters"} {
		if got := Count(n, "voter"); got != want {
			t.Errorf("Count(%d) = %q, want %q", n, got, want)
		}
	}
}
