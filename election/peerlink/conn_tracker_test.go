package peerlink

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

// During the three steps of a key rotation, new connections succeed whichever step each side has
// reached. Retiring the old key closes the connections that depend on it.
func TestRotation(t *testing.T) {
	old := NewKey()
	next := NewKey()
	a := serve(t, "127.0.0.1", credentials(t, Keys{old}, 1), identity("prod", 9, 1), &fakeNode{})
	b := serve(t, "127.0.0.1", credentials(t, Keys{old}, 2), identity("prod", 9, 2), &fakeNode{})
	connect := func() net.Conn {
		t.Helper()
		accepted := make(chan net.Conn, 1)
		go func() { c, _ := b.RaftListener().Accept(); accepted <- c }()
		conn := must.Get(a.DialRaft(t.Context(), b.addr, fsm.InstanceID{15: 2}))(t)
		<-accepted
		must.Get(b.Client().Hello(t.Context(), a.peer()))(t)
		return conn
	}
	first := connect()
	if n := len(a.conns.conns); n != 2 {
		t.Errorf("the link tracks %d connections, want 2", n)
	}
	for _, step := range []Keys{{old, next}, {next, old}, {next}} {
		ended := 0
		for i, n := range []*node{a, b} {
			ended += n.SetCredentials(credentials(t, step, byte(i+1)))
			connect()
		}
		if last := len(step) == 1; (ended > 0) != last {
			t.Errorf("SetCredentials(keys %v) revoked %d connections, want some only when the old key is dropped",
				step.Fingerprints(), ended)
		}
	}
	_ = first.SetReadDeadline(time.Now().Add(waitTimeout))
	if _, err := first.Read(make([]byte, 1)); err == nil || os.IsTimeout(err) {
		t.Errorf("Read on a connection that uses the retired key = %v, want the connection closed", err)
	}
	outdated := serve(t, "127.0.0.1", credentials(t, Keys{old}, 3), identity("prod", 9, 3), &fakeNode{})
	if _, err := outdated.Client().Hello(t.Context(), a.peer()); ReasonOf(err) != KeyMismatch {
		t.Errorf("Hello() from a node that has only the retired key = %v, want a refusal with KeyMismatch", err)
	}
}

// Key rotation works the same way for connections to a witness, which has separate keys. A
// connection may predate the last two changes.
func TestRotationWithWitness(t *testing.T) {
	old := NewKey()
	next := NewKey()
	a := serve(t, "127.0.0.1", credentials(t, Keys{NewKey()}, 1), identity("prod", 9, 1), &fakeNode{})
	w := serve(t, "127.0.0.1", credentials(t, Keys{old}, 2), identity("prod", 9, 2), &fakeNode{})
	a.SetWitness(w.addr, credentials(t, Keys{old}, 1), a.Network())
	first := must.Get(a.DialRaft(t.Context(), w.addr, fsm.InstanceID{15: 2}))(t)
	for _, step := range []Keys{{old, next}, {next, old}, {next}} {
		a.SetWitness(w.addr, credentials(t, step, 1), a.Network())
	}
	_ = first.SetReadDeadline(time.Now().Add(waitTimeout))
	if _, err := first.Read(make([]byte, 1)); err == nil || os.IsTimeout(err) {
		t.Errorf("Read on a witness connection that uses the retired key = %v, want the connection closed", err)
	}
}

func TestMayFollow(t *testing.T) {
	a := NewKey()
	b := NewKey()
	c := NewKey()
	for _, tt := range []struct {
		now, next Keys
		want      bool
	}{
		{Keys{a}, Keys{a}, true},
		{Keys{a}, Keys{a, b}, true},
		{Keys{a, b}, Keys{b, a}, true},
		{Keys{b, a}, Keys{b}, true},
		{Keys{a, b}, Keys{a, c}, true},
		{Keys{a}, Keys{b}, false},
		{Keys{a}, Keys{b, a}, false},
		{Keys{a, b}, Keys{b}, false},
		{Keys{a, b}, Keys{c, a}, false},
		{Keys{a}, nil, false},
	} {
		if got := tt.next.CanReplace(tt.now); got != tt.want {
			t.Errorf("%v.CanReplace(%v) = %v, want %v", tt.next.Fingerprints(), tt.now.Fingerprints(), got, tt.want)
		}
	}
}

// A certificate outside its validity period does not prevent startup, because the clock may be
// wrong or a new certificate may be on its way.
func TestCertificateTimes(t *testing.T) {
	keys := Keys{NewKey()}
	ca, caKey, err := keys[0].deriveCA()
	must.Do(t, err)
	now := time.Now()
	for _, tt := range []struct {
		name        string
		from, until time.Time
		want        string
	}{
		{"valid", now.Add(-time.Hour), now.Add(time.Hour), ""},
		{"not yet valid", now.Add(time.Hour), now.Add(2 * time.Hour), "check the clock"},
		{"expired", now.Add(-2 * time.Hour), now.Add(-time.Hour), "replace the certificate"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			files := writePEM(t, keys)
			public, private, err := ed25519.GenerateKey(rand.Reader)
			must.Do(t, err)
			leaf, err := signCertificate(&x509.Certificate{
				SerialNumber: big.NewInt(2),
				NotBefore:    tt.from,
				NotAfter:     tt.until,
				ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
			}, ca, public, caKey)
			must.Do(t, err)
			der, err := x509.MarshalPKCS8PrivateKey(private)
			must.Do(t, err)
			for path, block := range map[string]*pem.Block{
				files.Cert: {Type: "CERTIFICATE", Bytes: leaf.Raw},
				files.Key:  {Type: "PRIVATE KEY", Bytes: der},
			} {
				must.Do(t, os.WriteFile(path, pem.EncodeToMemory(block), 0o600))
			}
			c, err := files.Credentials()
			must.Do(t, err)
			if !c.NotAfter().Equal(leaf.NotAfter) {
				t.Errorf("NotAfter() = %v, want %v", c.NotAfter(), leaf.NotAfter)
			}
			switch err := c.CheckValidity(now); {
			case tt.want == "" && err != nil, tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want)):
				t.Errorf("CheckValidity() = %v, want an error that contains %q (nil if that is empty)", err, tt.want)
			}
		})
	}
}

// FuzzParseKeys checks that a key file is either rejected without revealing its contents, or
// survives a round trip unchanged.
func FuzzParseKeys(f *testing.F) {
	f.Add(GenerateKey())
	f.Add(Keys{NewKey(), NewKey()}.Text())
	f.Add([]byte("# nothing\r\n\r\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		ks, err := ParseKeys(text)
		if err != nil {
			for line := range strings.Lines(string(text)) {
				if line = strings.TrimSpace(line); len(line) > 8 && !strings.HasPrefix(line, "#") &&
					strings.Contains(err.Error(), line) {
					t.Fatalf("ParseKeys() = %v, want an error that does not quote the key file", err)
				}
			}
			return
		}
		if again, err := ParseKeys(ks.Text()); err != nil || !slices.Equal(again, ks) {
			t.Fatalf("key fingerprints after a round trip = %v, %v; want %v",
				again.Fingerprints(), err, ks.Fingerprints())
		}
	})
}
