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
	token := testToken(t)
	text := token.String()
	for _, pasted := range []string{
		text, " " + text + "\r\n", `"` + text + `"`, "“" + text + "”", "`" + text + "`.",
		"http://" + text, "\ufeff" + text, "quorate init --witness " + text,
		text[:30] + "\n  " + text[30:], text[:18] + strings.ToUpper(text[18:]), text + "a",
	} {
		if got, err := Parse(pasted); err != nil || got != token {
			t.Errorf("Parse(%q) = %v, %v; want %v", pasted, got, err, token)
		}
	}
	if strings.ToLower(text) != text || strings.ContainsAny(text, "-_ ") {
		t.Errorf("String() = %q, want no uppercase letters, hyphens, underscores or spaces, which chat programs may change",
			text)
	}
	for what, tt := range map[string]struct{ text, want string }{
		"empty":      {"", "is empty"},
		"no address": {strings.TrimPrefix(text, "198.51.100.7:7950"), "the form ADDRESS:PORT/SECRET"},
		"any address": {Token{Addr: netip.MustParseAddrPort("0.0.0.0:7950"), id: token.id}.String(),
			"0.0.0.0:7950 is not a usable witness address"},
		"truncated":     {text[:len(text)-1], "truncated (51 of 52"},
		"other address": {strings.Replace(text, "198", "199", 1), "checksum"},
	} {
		if _, err := Parse(tt.text); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: Parse() error = %v, want it to contain %q", what, err, tt.want)
		}
	}
	var zero Token
	if zero.String() != "" || !zero.IsZero() || token.IsZero() {
		t.Errorf("zero token: String() = %q, IsZero() = %t; real token: IsZero() = %t; want \"\", true, false",
			zero.String(), zero.IsZero(), token.IsZero())
	}
}

func FuzzParse(f *testing.F) {
	f.Add(testToken(f).String())
	f.Add("10.0.0.1:7950/")
	f.Fuzz(func(t *testing.T, text string) {
		token, err := Parse(text)
		if err != nil {
			return
		}
		if again, err := Parse(token.String()); err != nil || again != token {
			t.Errorf("Parse(%q) = %v, but parsing its String() = %v, %v; want the same token", text, token, again, err)
		}
	})
}
