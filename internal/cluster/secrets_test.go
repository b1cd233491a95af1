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

// writeTLSFiles writes a certificate that is signed by the first authority, and a CA file with all
// of them.
func writeTLSFiles(t *testing.T, files *config.TLSFiles, until time.Time, by ...authority) {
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
	writeTLSFiles(t, cfg.TLS, time.Now().Add(time.Hour), first)
	s := must.Get(OpenSecrets(cfg, fsm.InstanceID{1}))(t)
	var used peerlink.Keys
	s.install = func(keys peerlink.Keys, _ peerlink.Credentials) error { used = keys; return nil }
	checkReload := func(changes bool, problem string) {
		t.Helper()
		changed, err := s.reload()
		if changed != changes || (err != nil) != (problem != "") ||
			err != nil && !strings.Contains(err.Error(), problem) {
			t.Errorf("reload() = %v, %v; want %v and an error that contains %q (nil if that is empty)",
				changed, err, changes, problem)
		}
	}
	problems := func() string {
		var st nodestatus.Status
		s.Describe(&st, time.Now())
		return strings.Join(st.Problems, "\n")
	}
	checkReload(false, "")
	if got := problems(); !strings.Contains(got, "expires on ") {
		t.Errorf("status problems for a certificate that expires in an hour = %q, want an expiry warning", got)
	}
	later := time.Now().Add(365 * 24 * time.Hour)
	writeTLSFiles(t, cfg.TLS, later, first)
	checkReload(true, "")
	if got := problems(); got != "" || s.creds.NotAfter().Unix() != later.Unix() {
		t.Errorf("after renewal, the active certificate expires at %v with problems %q; want %v and none",
			s.creds.NotAfter(), got, later)
	}
	write(b)
	checkReload(false, "differs from the active key")
	if got := problems(); !strings.Contains(got, "quorate keys rotate") {
		t.Errorf("status problems after the key file was replaced = %q, want advice to run quorate keys rotate", got)
	}
	write(a, b)
	checkReload(true, "")
	if !slices.Equal(used, peerlink.Keys{a, b}) || !strings.Contains(problems(), "key rotation is unfinished") {
		t.Errorf("after a second key was added, installed keys = %v and problems = %q; want both keys and an unfinished rotation",
			used.Fingerprints(), problems())
	}
	must.Do(t, os.Remove(cfg.TLS.Cert))
	checkReload(false, "read tls.cert")
	writeTLSFiles(t, cfg.TLS, later.Add(time.Hour), first)
	checkReload(true, "")
	writeTLSFiles(t, cfg.TLS, later, second)
	checkReload(false, "first put both CAs into the file")
	for _, by := range [][]authority{{first, second}, {second, first}, {second}} {
		writeTLSFiles(t, cfg.TLS, later, by...)
		checkReload(true, "")
	}
	// Restoring the old key file during a rotation does not disconnect the node.
	must.Get(s.applyRotationStep(peerlink.RekeyStep{Change: 1, Keys: peerlink.Keys{b, a}}))(t)
	write(a)
	checkReload(false, "was modified during a key rotation")
	if !slices.Equal(s.keys, peerlink.Keys{b, a}) || !s.isRotating() {
		t.Errorf("after the old key file was restored, keys = %v and isRotating() = %v; want the rotation's two keys and true",
			s.keys.Fingerprints(), s.isRotating())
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
		want peerlink.Keys // nil if the step is refused
	}{
		{peerlink.RekeyStep{}, peerlink.Keys{a}},
		{peerlink.RekeyStep{Change: 1}, peerlink.Keys{a}},
		{peerlink.RekeyStep{Change: 1, Keys: peerlink.Keys{b}}, nil}, // the other nodes do not accept this key yet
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
			t.Errorf("step %d: applyRotationStep() = %v, %v; want %v (an error if that is empty)",
				i+1, got, err, tt.want.Fingerprints())
		}
		stored, err := peerlink.LoadKeys(cfg.KeyFile)
		if err != nil || !slices.Equal(stored, s.keys) {
			t.Errorf("step %d: the key file has %v, %v; want the active keys %v",
				i+1, stored.Fingerprints(), err, s.keys.Fingerprints())
		}
	}
}
