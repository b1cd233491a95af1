package witness

import (
	"bytes"
	"crypto/ed25519"
	"net/netip"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
)

func testToken(t testing.TB) Token {
	key, _, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	return NewToken(netip.MustParseAddrPort("198.51.100.7:7950"), key, NewTicket())
}

func TestToken(t *testing.T) {
	l := testToken(t)
	text := l.String()
	for _, pasted := range []string{text, " " + text + "\r\n", `"` + text + `"`, "“" + text + "”", "`" + text + "`.", "http://" + text, "\ufeff" + text,
		"quorate init --witness " + text, text[:30] + "\n  " + text[30:], text[:18] + strings.ToUpper(text[18:]), text + "a"} {
		if got, err := ParseToken(pasted); err != nil || got != l {
			t.Errorf("%q: %v, %v", pasted, got, err)
		}
	}
	if strings.ToLower(text) != text || strings.ContainsAny(text, "-_ ") {
		t.Errorf("%q has characters that do not survive every chat", text)
	}
	for what, tt := range map[string]struct{ text, want string }{
		"nothing":       {"", "is empty"},
		"no address":    {strings.TrimPrefix(text, "198.51.100.7:7950"), "no ADDRESS:PORT/TOKEN"},
		"any address":   {Token{Addr: netip.MustParseAddrPort("0.0.0.0:7950"), id: l.id}.String(), "no witness can be reached at 0.0.0.0:7950"},
		"cut off":       {text[:len(text)-1], "cut off: its token has 51 of 52"},
		"other address": {strings.Replace(text, "198", "199", 1), "checksum"},
	} {
		if _, err := ParseToken(tt.text); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v, want %q", what, err, tt.want)
		}
	}
	if (Token{}).String() != "" || !(Token{}).IsZero() || l.IsZero() {
		t.Error("the zero line is none")
	}
}

func FuzzParseToken(f *testing.F) {
	f.Add(testToken(f).String())
	f.Add("10.0.0.1:7950/")
	f.Fuzz(func(t *testing.T, text string) {
		l, err := ParseToken(text)
		if err != nil {
			return
		}
		if again, err := ParseToken(l.String()); err != nil || again != l {
			t.Errorf("%q was read as %v, and that as %v, %v", text, l, again, err)
		}
	})
}

func TestPreface(t *testing.T) {
	id := fsm.ClusterID{1, 2, 15: 9}
	if got, err := ReadPreface(bytes.NewReader(appendPreface(nil, id))); err != nil || got != id {
		t.Errorf("%v, %v", got, err)
	}
	for what, b := range map[string][]byte{
		"nothing": nil, "too little": appendPreface(nil, id)[:23], "TLS": bytes.Repeat([]byte{22, 3, 1}, 10),
		"a later version": append([]byte("QRTW\x02"), make([]byte, 19)...),
	} {
		if got, err := ReadPreface(bytes.NewReader(b)); err == nil {
			t.Errorf("%s: %v", what, got)
		}
	}
}

func FuzzPacketCluster(f *testing.F) {
	id := fsm.ClusterID{1, 2, 15: 9}
	packet := append([]byte{244, byte(len(Label(id)))}, Label(id)+"sealed"...)
	if got := PacketCluster(packet); got != id {
		f.Fatalf("%v, want %v", got, id)
	}
	f.Add(packet)
	f.Add([]byte{244, 200, 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		if got := PacketCluster(b); !got.IsZero() && !bytes.Contains(bytes.ToLower(b), []byte(Label(got))) {
			t.Errorf("%x is of %v", b, got)
		}
	})
}
