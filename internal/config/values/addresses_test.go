package values

import (
	"strings"
	"testing"
	"time"
)

// TestAddrPortSuggestion checks that the proposed address means the same node and is accepted.
func TestAddrPortSuggestion(t *testing.T) {
	for text, want := range map[string]string{
		"10.0.0.1":                  "10.0.0.1:7950",
		"fd00::1":                   `"[fd00::1]:7950"`,
		"[fd00::1]":                 `"[fd00::1]:7950"`,
		"fd00::1:7950":              `"[fd00::1]:7950"`,
		"fd00::1:8443":              `"[fd00::1]:8443"`,
		"2001:db8:1:2:3:4:5:6:7950": `"[2001:db8:1:2:3:4:5:6]:7950"`,
		"2001:db8:1:2:3:4:5:7950":   `"[2001:db8:1:2:3:4:5:7950]:7950"`,
		"fd00::1:2":                 `"[fd00::1:2]:7950"`,
	} {
		if _, problem, hint := ParseAddrPort(text); problem == "" || hint != "use "+want {
			t.Errorf("ParseAddrPort(%q) = problem %q, hint %q; want a problem and the hint to use %s",
				text, problem, hint, want)
		}
	}
}

// TestDurationFlag checks durations on the command line.
func TestDurationFlag(t *testing.T) {
	for text, want := range map[string]string{
		"15m": "15m0s", "15 min": "15m0s", "1 h 30 min": "1h30m0s", "0": "0",
		"15": "such as 15s, 15m or 15h", "1.5": "such as 1.5s, 1.5m or 1.5h", "soon": "such as 15s, 15m or 15h",
	} {
		var d time.Duration
		flag := NewDurationFlag(&d, time.Hour)
		got := ""
		if err := flag.Set(text); err != nil {
			got = err.Error()
		} else {
			got = flag.String()
		}
		if !strings.HasSuffix(got, want) {
			t.Errorf("DurationFlag.Set(%q) gives the value or error %q, want it to end in %q", text, got, want)
		}
	}
}
