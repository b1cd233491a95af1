package token

import (
	"net/netip"
	"strings"
	"testing"
	"time"
)

// TestParseJoinErrors checks that the error says whether the token is empty, malformed, truncated
// or modified.
func TestParseJoinErrors(t *testing.T) {
	v := NewJoin(netip.MustParseAddrPort("[fd00::1]:7952"), time.Unix(1_800_000_000, 0))
	s := v.String()
	other := "A"
	if strings.HasSuffix(s, other) {
		other = "B"
	}
	for text, want := range map[string]string{
		"":                                  "is empty",
		"10.0.0.1":                          "does not have the form ADDRESS:PORT/SECRET",
		"10.0.0.1:7952":                     "does not have the form ADDRESS:PORT/SECRET",
		s[:len(s)-5]:                        "is truncated (27 of 32 characters",
		s[:len(s)-1] + other:                "has a wrong checksum",
		strings.Replace(s, "::1", "::2", 1): "has a wrong checksum",
	} {
		if _, err := ParseJoin(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseJoin(%q) error = %v, want it to contain %q", text, err, want)
		}
	}
}

// TestJoinWithAnyExpiry uses expiry times that cannot be encoded without a hyphen or an
// underscore. The tokens must still parse, and contain few of these characters.
func TestJoinWithAnyExpiry(t *testing.T) {
	at := netip.MustParseAddrPort("10.0.0.1:7952")
	for _, until := range []int64{1_800_000_000, 0x6b3ffbff, 0x6b7effff, 0x6bffffff, 1<<32 - 1} {
		v := NewJoin(at, time.Unix(until, 0))
		odd := strings.Count(v.encodePayload(), "-") + strings.Count(v.encodePayload(), "_")
		if got, err := ParseJoin(v.String()); err != nil || got != v || odd > 5 {
			t.Errorf("ParseJoin(%s) with expiry %d = %v, %v with %d hyphens and underscores; want the same token and at most 5",
				v, until, got, err, odd)
		}
	}
}

// TestPastedJoin checks that a token still parses after chat programs, email clients and terminals
// have mangled it. That includes tokens of earlier versions, which may contain many hyphens and
// underscores.
func TestPastedJoin(t *testing.T) {
	until := time.Unix(1_800_000_000, 0)
	old := Join{
		Addr:    netip.MustParseAddrPort("10.0.0.1:7952"),
		Expires: until,
		secret:  [16]byte{0xfb, 0xff, 0xbe, 1, 2, 3},
	}
	if !strings.Contains(old.String(), "-_") {
		t.Fatalf("setup: the old-style token %s does not contain \"-_\"", old)
	}
	for _, v := range []Join{old, NewJoin(old.Addr, until), NewJoin(netip.MustParseAddrPort("[fd00::1]:7952"), until)} {
		s := v.String()
		middle := len(s) - 10
		for _, text := range []string{
			s, "quorate init --join " + s, "  quorate init --join " + s + "\n\n", "'" + s + "'", "“" + s + "”",
			"`" + s + "`", "```\n" + s + "\n```", s + ".", s + ",", "(" + s + ")",
			"http://" + s, "https://" + s, "<http://" + s + "|" + s + ">", "[" + s + "](http://" + s + ")",
			s + "\nSent from my phone", "run this on n2: " + s + " by 14:15",
			s[:middle] + " " + s[middle:], s[:middle] + "\r\n" + s[middle:], s[:middle] + "\n> " + s[middle:],
			s[:5] + "\n" + s[5:], s[:middle] + "=\n" + s[middle:], s[:middle] + "\u200b" + s[middle:],
			"\ufeff" + s, strings.ReplaceAll(s, "-", "–"), strings.ReplaceAll(s, "-", "\u2011"),
			strings.Replace(s, "/", " / ", 1), s + "xy",
		} {
			if got, err := ParseJoin(text); err != nil || got != v {
				t.Errorf("ParseJoin(%q) = %v, %v; want %v", text, got, err, v)
			}
		}
	}
}

func FuzzParseJoin(f *testing.F) {
	f.Add(NewJoin(netip.MustParseAddrPort("10.0.0.1:7952"), time.Unix(1_800_000_000, 0)).String())
	f.Add("[::1%eth0]:1/" + strings.Repeat("A", joinPayloadChars))
	f.Fuzz(func(t *testing.T, text string) {
		v, err := ParseJoin(text)
		if err != nil {
			return
		}
		if again, err := ParseJoin(v.String()); err != nil || again != v {
			t.Errorf("ParseJoin(%q) = %v, but parsing its String() = %v, %v; want the same token", text, v, again, err)
		}
	})
}
