package token

import (
	"crypto/ed25519"
	"net/netip"
	"strings"
	"testing"
)

func testWitness(t testing.TB) Witness {
	key, _, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	return NewWitness(netip.MustParseAddrPort("198.51.100.7:7950"), key, NewTicket())
}

func TestWitness(t *testing.T) {
	token := testWitness(t)
	text := token.String()
	for _, pasted := range []string{
		text, " " + text + "\r\n", `"` + text + `"`, "“" + text + "”", "`" + text + "`.",
		"http://" + text, "\ufeff" + text, "quorate init --witness " + text,
		text[:30] + "\n  " + text[30:], text[:18] + strings.ToUpper(text[18:]), text + "a",
	} {
		if got, err := ParseWitness(pasted); err != nil || got != token {
			t.Errorf("ParseWitness(%q) = %v, %v; want %v", pasted, got, err, token)
		}
	}
	if strings.ToLower(text) != text || strings.ContainsAny(text, "-_ ") {
		t.Errorf("String() = %q, want no uppercase letters, hyphens, underscores or spaces, which chat programs may change",
			text)
	}
	for what, tt := range map[string]struct{ text, want string }{
		"empty":      {"", "is empty"},
		"no address": {strings.TrimPrefix(text, "198.51.100.7:7950"), "the form ADDRESS:PORT/SECRET"},
		"any address": {Witness{Addr: netip.MustParseAddrPort("0.0.0.0:7950"), id: token.id}.String(),
			"0.0.0.0:7950 is not a usable witness address"},
		"truncated":     {text[:len(text)-1], "truncated (51 of 52"},
		"other address": {strings.Replace(text, "198", "199", 1), "checksum"},
	} {
		if _, err := ParseWitness(tt.text); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: ParseWitness() error = %v, want it to contain %q", what, err, tt.want)
		}
	}
	var zero Witness
	if zero.String() != "" || !zero.IsZero() || token.IsZero() {
		t.Errorf("zero token: String() = %q, IsZero() = %t; real token: IsZero() = %t; want \"\", true, false",
			zero.String(), zero.IsZero(), token.IsZero())
	}
}

func FuzzParseWitness(f *testing.F) {
	f.Add(testWitness(f).String())
	f.Add("10.0.0.1:7950/")
	f.Fuzz(func(t *testing.T, text string) {
		token, err := ParseWitness(text)
		if err != nil {
			return
		}
		if again, err := ParseWitness(token.String()); err != nil || again != token {
			t.Errorf("ParseWitness(%q) = %v, but parsing its String() = %v, %v; want the same token", text, token, again, err)
		}
	})
}
