package peerlink

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

func TestWriteAndLoadKeys(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cluster.key")
	must.Do(t, WriteKey(path))
	if mode := must.Get(os.Stat(path))(t).Mode(); mode.Perm() != 0o600 {
		t.Fatalf("mode of the new key file = %v, want 0600", mode)
	}
	k, err := LoadKeys(path)
	must.Do(t, err)
	before, _ := os.ReadFile(path)
	if err := WriteKey(path); !errors.Is(err, fs.ErrExist) {
		t.Errorf("WriteKey() on an existing file = %v, want fs.ErrExist", err)
	}
	if after, _ := os.ReadFile(path); !bytes.Equal(before, after) {
		t.Error("a refused WriteKey changed the key file, want it untouched")
	}
	again, err := LoadKeys(path)
	if err != nil || !slices.Equal(again, k) {
		t.Errorf("second LoadKeys() = %v, %v; want the same keys %v", again.Fingerprints(), err, k.Fingerprints())
	}
	other, err := ParseKeys(GenerateKey())
	must.Do(t, err)
	if mine := k.GossipSecrets()[0]; bytes.Equal(other.GossipSecrets()[0], mine) || len(mine) != 32 ||
		bytes.Equal(mine, k[0].secret[:]) {
		t.Errorf("Gossip() key has %d bytes, want 32 that differ from the secret and from another key's", len(mine))
	}
	for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%x"} {
		if text := fmt.Sprintf(verb, k); strings.Contains(text, fmt.Sprintf("%x", k[0].secret[:4])) ||
			strings.Contains(text, fmt.Sprint(k[0].secret[:4])) {
			t.Errorf("Sprintf(%q, keys) = %s, want the secret hidden", verb, text)
		}
	}
	var log bytes.Buffer
	slog.New(slog.NewJSONHandler(&log, nil)).Info("x", "key", k[0])
	if !strings.Contains(log.String(), k[0].String()) {
		t.Errorf("slog output for a key = %s, want the placeholder %q", &log, k[0].String())
	}
}

// A byte order mark and Windows line endings do not change the key.
func TestKeySavedOnWindows(t *testing.T) {
	good := GenerateKey()
	want := must.Get(ParseKeys(good))(t)
	wide := []byte{0xff, 0xfe}
	for _, b := range good {
		wide = append(wide, b, 0)
	}
	for name, text := range map[string]string{
		"a BOM and CRLF":  "\ufeff" + strings.ReplaceAll(string(good), "\n", "\r\n"),
		"CR line endings": strings.ReplaceAll(string(good), "\n", "\r"),
		"UTF-16":          string(wide),
	} {
		if got, err := ParseKeys([]byte(text)); err != nil || !slices.Equal(got, want) {
			t.Errorf("ParseKeys(file with %s) = %v, %v; want the original key", name, got, err)
		}
	}
}

func TestLoadKeyRefuses(t *testing.T) {
	good := string(GenerateKey())
	short := base64.StdEncoding.EncodeToString(make([]byte, 16))
	for _, tt := range []struct {
		name, text string
		mode       os.FileMode
		want       []string
	}{
		{"group may read", good, 0o640, []string{"0640", "chmod 600"}},
		{"others may read", good, 0o604, []string{"0604", "chmod 600"}},
		{"group may write", good, 0o620, []string{"0620", "chmod 600"}},
		{"empty", "", 0o600, []string{"no key", "quorate keygen"}},
		{"only a comment", keyComment, 0o600, []string{"no key"}},
		{"garbage", "-----BEGIN CERTIFICATE-----", 0o600, []string{"not base64"}},
		{"colours", "\x1b[32m" + good, 0o600, []string{"input byte 0"}},
		{"short", short, 0o600, []string{"24 characters, want", "want 44", "two lines"}},
		{"three keys", good + string(GenerateKey()) + string(GenerateKey()), 0o600,
			[]string{"more than 2 non-comment lines"}},
		{"one key twice", good + good, 0o600, []string{"the same key twice"}},
		{"zeros", base64.StdEncoding.EncodeToString(make([]byte, KeySize)), 0o600, []string{"all zeros"}},
		{"too long", strings.Repeat("#", 5000), 0o600, []string{"maximum of 4096"}},
	} {
		path := filepath.Join(t.TempDir(), "k")
		must.Do(t, os.WriteFile(path, []byte(tt.text), 0o600))
		must.Do(t, os.Chmod(path, tt.mode))
		_, err := LoadKeys(path)
		if err == nil {
			t.Errorf("%s: LoadKeys() succeeded, want an error", tt.name)
			continue
		}
		for _, want := range append(tt.want, path) {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%s: LoadKeys() = %q, want an error that contains %q", tt.name, err, want)
			}
		}
	}
	if _, err := LoadKeys(filepath.Join(t.TempDir(), "none")); !errors.Is(err, fs.ErrNotExist) ||
		!strings.Contains(err.Error(), "quorate keygen") {
		t.Errorf("LoadKeys(missing file) = %v, want fs.ErrNotExist with a hint to run quorate keygen", err)
	}
	if _, err := LoadKeys(t.TempDir()); err == nil || !strings.Contains(err.Error(), "not a regular file") {
		t.Errorf("LoadKeys(directory) = %v, want a \"not a regular file\" error", err)
	}
}

func TestCredentials(t *testing.T) {
	key := parse(t, GenerateKey())
	a, b := credentials(t, key, 1), credentials(t, key, 2)
	if !a.roots.Equal(b.roots) {
		t.Error("two nodes derived different authorities from one key, want the same")
	}
	if a.leaf.Leaf.SerialNumber.Cmp(b.leaf.Leaf.SerialNumber) == 0 {
		t.Error("the certificates of two nodes have the same serial number, want different ones")
	}
	if a.leaf.Leaf.NotBefore.Year() != 1970 || a.leaf.Leaf.NotAfter.Year() != 2100 {
		t.Errorf("certificate is valid from %s to %s, want 1970 to 2100", a.leaf.Leaf.NotBefore, a.leaf.Leaf.NotAfter)
	}
	if got := a.leaf.Leaf.URIs[0].String(); got != instanceURN+(fsm.InstanceID{15: 1}).String() {
		t.Errorf("certificate URI = %s, want %s followed by the instance ID", got, instanceURN)
	}
}

func parse(t testing.TB, text []byte) Keys {
	t.Helper()
	return must.Get(ParseKeys(text))(t)
}

func credentials(t testing.TB, k Keys, n byte) Credentials {
	t.Helper()
	return must.Get(k.Credentials(fsm.InstanceID{15: n}))(t)
}

func TestTLSFiles(t *testing.T) {
	good := writePEM(t, parse(t, GenerateKey()))
	must.Get(good.Credentials())(t)
	other := writePEM(t, parse(t, GenerateKey()))
	mixed := TLSFiles{CA: other.CA, Cert: good.Cert, Key: good.Key}
	if _, err := mixed.Credentials(); ReasonOf(err) != KeyMismatch || !strings.Contains(err.Error(), other.CA) {
		t.Errorf("Credentials() with a certificate of another authority = %v, want KeyMismatch and the path of tls.ca",
			err)
	}
	mixed = TLSFiles{CA: good.CA, Cert: good.Cert, Key: other.Key}
	if _, err := mixed.Credentials(); err == nil {
		t.Error("Credentials() with the private key of another certificate succeeded, want an error")
	}
	must.Do(t, os.Chmod(good.Key, 0o644))
	if _, err := good.Credentials(); err == nil || !strings.Contains(err.Error(), "chmod 600") {
		t.Errorf("Credentials() with a world-readable key = %v, want an error that advises chmod 600", err)
	}
	if _, err := (TLSFiles{CA: good.Key, Cert: good.Cert, Key: good.Key}).Credentials(); err == nil ||
		!strings.Contains(err.Error(), "no PEM certificate") {
		t.Errorf("Credentials() with a private key as tls.ca = %v, want a \"no PEM certificate\" error", err)
	}
}

func TestTLSFilesRejectPipes(t *testing.T) {
	good := writePEM(t, parse(t, GenerateKey()))
	pipe := filepath.Join(t.TempDir(), "pipe")
	must.Do(t, syscall.Mkfifo(pipe, 0o600))
	for key, files := range map[string]TLSFiles{
		"tls.ca":   {CA: pipe, Cert: good.Cert, Key: good.Key},
		"tls.cert": {CA: good.CA, Cert: pipe, Key: good.Key},
		"tls.key":  {CA: good.CA, Cert: good.Cert, Key: pipe},
	} {
		want := "read " + key + ": open " + pipe + ": is a pipe, not a regular file"
		if _, err := files.Credentials(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Credentials() with a pipe as %s = %v, want an error that contains %q", key, err, want)
		}
	}
}
