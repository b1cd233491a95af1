package cluster

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/must"
)

// An authority signs certificates.
type authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newAuthority(t *testing.T) (a authority) {
	t.Helper()
	var err error
	if a.key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(1e6 * time.Hour),
		IsCA:                  true,
		BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, a.key.Public(), a.key)
	must.Do(t, err)
	if a.cert, err = x509.ParseCertificate(der); err != nil {
		t.Fatal(err)
	}
	return a
}

// certify writes a certificate of the first authority, and accepts all of them.
func certify(t *testing.T, files *config.TLSFiles, until time.Time, by ...authority) {
	t.Helper()
	private := must.Get(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(t)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(until.Unix()),
		NotBefore:    time.Now().Add(-time.Hour),
		NotAfter:     until,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der := must.Get(x509.CreateCertificate(rand.Reader, template, by[0].cert, private.Public(), by[0].key))(t)
	key := must.Get(x509.MarshalPKCS8PrivateKey(private))(t)
	var accepted []byte
	for _, a := range by {
		accepted = append(accepted, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.cert.Raw})...)
	}
	for path, text := range map[string][]byte{
		files.CA:   accepted,
		files.Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		files.Key:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}),
	} {
		must.Do(t, os.WriteFile(path, text, 0o600))
	}
}

// TestSecretsReload checks that a node adopts new certificates and key rotation steps, but rejects
// changes that would cut it off from the other nodes.
func TestSecretsReload(t *testing.T) {
	dir := t.TempDir()
	cfg := &config.Config{
		KeyFile: filepath.Join(dir, "cluster.key"),
		TLS: &config.TLSFiles{
			CA:   filepath.Join(dir, "ca"),
			Cert: filepath.Join(dir, "cert"),
			Key:  filepath.Join(dir, "key"),
		},
	}
	a, b := peerlink.NewKey(), peerlink.NewKey()
	write := func(keys ...peerlink.Key) {
		t.Helper()
		must.Do(t, peerlink.Keys(keys).Write(cfg.KeyFile))
	}
	write(a)
	first := newAuthority(t)
	second := newAuthority(t)
	certify(t, cfg.TLS, time.Now().Add(time.Hour), first)
	s := must.Get(OpenSecrets(cfg, fsm.InstanceID{1}))(t)
	var used peerlink.Keys
	s.install = func(keys peerlink.Keys, _ peerlink.Credentials) error { used = keys; return nil }
	look := func(changes bool, problem string) {
		t.Helper()
		changed, err := s.reload()
		if changed != changes || (err != nil) != (problem != "") ||
			err != nil && !strings.Contains(err.Error(), problem) {
			t.Errorf("changed %v, %v; want %v, %q", changed, err, changes, problem)
		}
	}
	problems := func() string {
		var st nodestatus.Status
		s.Describe(&st, time.Now())
		return strings.Join(st.Problems, "\n")
	}
	look(false, "")
	if got := problems(); !strings.Contains(got, "expires on ") {
		t.Errorf("a certificate that ends in an hour: %q", got)
	}
	later := time.Now().Add(365 * 24 * time.Hour)
	certify(t, cfg.TLS, later, first)
	look(true, "")
	if got := problems(); got != "" || s.creds.NotAfter().Unix() != later.Unix() {
		t.Errorf("the new certificate is in force until %v, want %v; problems %q", s.creds.NotAfter(), later, got)
	}
	write(b)
	look(false, "differs from the active key")
	if got := problems(); !strings.Contains(got, "quorate keys rotate") {
		t.Errorf("problems %q", got)
	}
	write(a, b)
	look(true, "")
	if !slices.Equal(used, peerlink.Keys{a, b}) || !strings.Contains(problems(), "key rotation is unfinished") {
		t.Errorf("keys %v, problems %q", used.Fingerprints(), problems())
	}
	must.Do(t, os.Remove(cfg.TLS.Cert))
	look(false, "read tls.cert")
	certify(t, cfg.TLS, later.Add(time.Hour), first)
	look(true, "")
	certify(t, cfg.TLS, later, second)
	look(false, "first put both CAs into the file")
	for _, by := range [][]authority{{first, second}, {second, first}, {second}} {
		certify(t, cfg.TLS, later, by...)
		look(true, "")
	}
	// While the key is changed, a file that somebody puts back does not cut the node off.
	must.Get(s.applyRotationStep(peerlink.RekeyStep{Change: 1, Keys: peerlink.Keys{b, a}}))(t)
	write(a)
	look(false, "was modified during a key rotation")
	if !slices.Equal(s.keys, peerlink.Keys{b, a}) || !s.isRotating() {
		t.Errorf("keys %v, busy: %v", s.keys.Fingerprints(), s.isRotating())
	}
}

// TestOneKeyRotationAtATime checks that a key rotation blocks other rotations until it has
// finished.
func TestOneKeyRotationAtATime(t *testing.T) {
	a := peerlink.NewKey()
	b := peerlink.NewKey()
	c := peerlink.NewKey()
	cfg := &config.Config{KeyFile: filepath.Join(t.TempDir(), "cluster.key")}
	must.Do(t, (peerlink.Keys{a}).Write(cfg.KeyFile))
	s := must.Get(OpenSecrets(cfg, fsm.InstanceID{1}))(t)
	s.install = func(peerlink.Keys, peerlink.Credentials) error { return nil }
	for i, tt := range []struct {
		step peerlink.RekeyStep
		want peerlink.Keys // nil: refused
	}{
		{peerlink.RekeyStep{}, peerlink.Keys{a}},
		{peerlink.RekeyStep{Change: 1}, peerlink.Keys{a}},
		{peerlink.RekeyStep{Change: 1, Keys: peerlink.Keys{b}}, nil}, // the others would not understand it
		{peerlink.RekeyStep{Change: 1, Keys: peerlink.Keys{a, b}}, peerlink.Keys{a, b}},
		{peerlink.RekeyStep{Change: 2, Keys: peerlink.Keys{a, c}}, nil},
		{peerlink.RekeyStep{Change: 1, Keys: peerlink.Keys{b, a}}, peerlink.Keys{b, a}},
		{peerlink.RekeyStep{Change: 1, Keys: peerlink.Keys{b}}, peerlink.Keys{b}},
		{peerlink.RekeyStep{Change: 2}, nil},
		{peerlink.RekeyStep{Change: 1, Over: true}, peerlink.Keys{b}},
		{peerlink.RekeyStep{Change: 2, Keys: peerlink.Keys{b, c}}, peerlink.Keys{b, c}},
	} {
		got, err := s.applyRotationStep(tt.step)
		if (err != nil) != (tt.want == nil) || !slices.Equal(got, tt.want.Fingerprints()) {
			t.Errorf("step %d: %v, %v; want %v", i+1, got, err, tt.want.Fingerprints())
		}
		stored, err := peerlink.LoadKeys(cfg.KeyFile)
		if err != nil || !slices.Equal(stored, s.keys) {
			t.Errorf("step %d: the file has %v (%v), and in force is %v",
				i+1, stored.Fingerprints(), err, s.keys.Fingerprints())
		}
	}
}
