package witnesstoken

import (
	"crypto/ed25519"
	"net/netip"
	"strings"
	"testing"
)

func testToken(t testing.TB) Token {
	key, _, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	return New(netip.MustParseAddrPort("198.51.100.7:7950"), key, NewTicket())
}

func TestToken(t *testing.T) {
	l := testToken(t)
	text := l.String()
	for _, pasted := range []string{text, " " + text + "\r\n", `"` + text + `"`, "“" + text + "”", "`" + text + "`.",
		"http://" + text, "\ufeff" + text,
		"quorate init --witness " + text, text[:30] + "\n  " + text[30:], text[:18] + strings.ToUpper(text[18:]),
		text + "a"} {
		if got, err := Parse(pasted); err != nil || got != l {
			t.Errorf("%q: %v, %v", pasted, got, err)
		}
	}
	if strings.ToLower(text) != text || strings.ContainsAny(text, "-_ ") {
		t.Errorf("%q has characters that do not survive every chat", text)
	}
	for what, tt := range map[string]struct{ text, want string }{
		"nothing":    {"", "is empty"},
		"no address": {strings.TrimPrefix(text, "198.51.100.7:7950"), "the form ADDRESS:PORT/SECRET"},
		"any address": {Token{Addr: netip.MustParseAddrPort("0.0.0.0:7950"), id: l.id}.String(),
			"0.0.0.0:7950 is not a usable witness address"},
		"cut off":       {text[:len(text)-1], "truncated (51 of 52"},
		"other address": {strings.Replace(text, "198", "199", 1), "checksum"},
	} {
		if _, err := Parse(tt.text); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v, want %q", what, err, tt.want)
		}
	}
	if (Token{}).String() != "" || !(Token{}).IsZero() || l.IsZero() {
		t.Error("the zero line is none")
	}
}

func FuzzParse(f *testing.F) {
	f.Add(testToken(f).String())
	f.Add("10.0.0.1:7950/")
	f.Fuzz(func(t *testing.T, text string) {
		l, err := Parse(text)
		if err != nil {
			return
		}
		if again, err := Parse(l.String()); err != nil || again != l {
			t.Errorf("%q was read as %v, and that as %v, %v", text, l, again, err)
		}
	})
}
