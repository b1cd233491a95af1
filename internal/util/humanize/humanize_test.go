package humanize

import (
	"os"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

func TestDurationFormats(t *testing.T) {
	for _, tc := range []struct {
		ms                            float64
		exact, tenths, glance, number string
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
		if got := PreciseDuration(tc.ms); got != tc.exact {
			t.Errorf("Exact(%v) = %q, want %q", tc.ms, got, tc.exact)
		}
		if got := FixedMillis(tc.ms); got != tc.tenths {
			t.Errorf("Tenths(%v) = %q, want %q", tc.ms, got, tc.tenths)
		}
		if got := ShortDuration(tc.ms); got != tc.glance {
			t.Errorf("Glance(%v) = %q, want %q", tc.ms, got, tc.glance)
		}
		if got := BareMillis(tc.ms); got != tc.number {
			t.Errorf("Number(%v) = %q, want %q", tc.ms, got, tc.number)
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

// TestReasonsInManual checks that the manual lists every reason.
func TestReasonsInManual(t *testing.T) {
	manual := must.Get(os.ReadFile("../../../docs/monitoring.md"))(t)
	for name := range reasons {
		if !strings.Contains(string(manual), "| `"+name+"` |") {
			t.Errorf("docs/monitoring.md has no row for %s", name)
		}
	}
}

// TestAdaptAdvice: in a container nobody is told to type what only systemd has.
func TestAdaptAdvice(t *testing.T) {
	const text = "correct that; then systemctl start quorate: journalctl -u quorate says more"
	if got := AdaptAdvice(text); got != text {
		t.Errorf("with systemd: %q", got)
	}
	defer func() { noSystemdReplacer = nil }()
	DisableSystemdAdvice("")
	for said, want := range map[string]string{
		text: "correct that; then start the daemon: the daemon's log says more",
		"restart the daemon with the installed one (systemctl restart quorate)":     "restart the daemon with the installed one",
		"run `systemctl start quorate` (`journalctl -u quorate` shows why)":         "start the daemon (the daemon's log shows why)",
		"run `systemctl restart quorate-witness` on it":                             "restart the witness on it",
		"correct the file, then run: systemctl enable --now quorate":                "correct the file, then start the daemon",
		"run: systemctl disable --now keepalived && systemctl enable --now quorate": "stop keepalived and start the daemon",
		"see journalctl -u quorate-witness":                                         "see the witness's log",
		"look at systemctl status quorate there":                                    "look at the daemon's log there",
	} {
		if got := AdaptAdvice(said); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	DisableSystemdAdvice("/var/log/quorate.log")
	if got := AdaptAdvice("check `systemctl status quorate` on it"); got != "check /var/log/quorate.log on it" {
		t.Errorf("with a log file: %q", got)
	}
}
