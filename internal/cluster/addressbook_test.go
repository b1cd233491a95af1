package cluster

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestAddressBook checks that the address book leads a host that lost its data_dir to its own
// cluster and to no other.
func TestAddressBook(t *testing.T) {
	at := func(hosts ...byte) (out []netip.AddrPort) {
		for _, h := range hosts {
			out = append(out, netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, h}), 7950))
		}
		return out
	}
	key := filepath.Join(t.TempDir(), "cluster.key")
	want := func(cluster, fingerprint string, hosts ...byte) {
		t.Helper()
		b := addressBookFor(key)
		if got, err := b.lookup(cluster, []string{"other", fingerprint}); err != nil ||
			!slices.Equal(got, at(hosts...)) {
			t.Errorf("lookup(%q) with key %s = %v, %v; want %v", cluster, fingerprint, got, err, at(hosts...))
		}
	}
	save := func(cluster, fingerprint string, hosts ...byte) error {
		b := addressBookFor(key)
		return b.save(at(hosts...), cluster, fingerprint)
	}
	want("prod", "k1")
	for _, err := range []error{save("prod", "k1", 1, 3), save("test", "k1", 9), save("prod", "k1", 1, 2, 3)} {
		must.Do(t, err)
	}
	want("prod", "k1", 1, 2, 3)
	want("test", "k1", 9)
	want("prod", "k2") // a new key means a new cluster
	must.Do(t, os.WriteFile(key+".nodes", []byte(`{"prod": {"key": "k1", "nodes": ["10.0`), 0o600))
	b := addressBookFor(key)
	if _, err := b.lookup("prod", []string{"k1"}); err == nil || !strings.Contains(err.Error(), key+".nodes") {
		t.Errorf("lookup() with a corrupt file = %v, want an error that names the file", err)
	}
	if err := save("prod", "k1", 1); err != nil {
		t.Errorf("save() over a corrupt file = %v, want nil", err)
	}
	want("prod", "k1", 1)

	gone := addressBookFor(filepath.Join(t.TempDir(), "read-only", "key"))
	if err := gone.save(at(1), "prod", "k1"); err == nil {
		t.Error("save() in a missing directory = nil, want an error")
	}
	none := addressBookFor("")
	if err := none.save(at(1), "prod", "k1"); err != nil {
		t.Errorf("save() without a key file = %v, want nil", err)
	}
}
