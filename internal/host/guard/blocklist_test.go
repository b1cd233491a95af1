package guard

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

func addrs(all ...string) (out []netip.Addr) {
	for _, a := range all {
		out = append(out, netip.MustParseAddr(a))
	}
	return out
}

func storedAddrs(t *testing.T, store Store) []netip.Addr {
	t.Helper()
	l := must.Get(store.Read())(t)
	return l.Addresses
}

// The blocklist must survive if either of its two copies is lost, corrupt or not writable.
func TestNewestCopyWins(t *testing.T) {
	dir := t.TempDir()
	store := NewStore(filepath.Join(dir, "quorate.yaml"), &config.Config{DataDir: filepath.Join(dir, "data")})
	if l, err := store.Read(); err != nil || !l.IsEmpty() {
		t.Fatalf("Read() with no stored copy = %+v, %v; want an empty blocklist and no error", l, err)
	}
	one := addrs("192.0.2.1")
	two := addrs("192.0.2.1", "2001:db8::1")
	check := func(when string, want []netip.Addr) {
		t.Helper()
		if d := cmp.Diff(want, storedAddrs(t, store), cmp.Comparer(func(a, b netip.Addr) bool { return a == b })); d != "" {
			t.Errorf("%s, the addresses from Read() differ (-want +got):\n%s", when, d)
		}
	}
	write := func(a []netip.Addr) {
		t.Helper()
		must.Do(t, store.Write(Blocklist{Cluster: "c", Addresses: a}))
	}
	write(one) // there is no data directory
	check("with a copy only next to the configuration file", one)
	must.Do(t, os.Mkdir(filepath.Join(dir, "data"), 0o700))
	write(one)
	must.Do(t, os.Remove(store[0]))
	check("with a copy only in data_dir", one)
	if err := os.Mkdir(store[0], 0o700); err != nil { // makes the first copy unwritable
		t.Fatal(err)
	}
	write(two)
	must.Do(t, os.Remove(store[0]))
	must.Do(t, os.WriteFile(store[0], []byte(`{"serial":1,"cluster":"c","addresses":["192.0.2.1"]}`), 0o600))
	check("with an older copy next to the configuration file", two)
	must.Do(t, os.WriteFile(store[1], []byte("{"), 0o600))
	check("with a damaged copy in data_dir", one)
	write(two)
	for i := range store {
		check("after both copies were rewritten", storedAddrs(t, store[i:i+1]))
	}
	must.Do(t, os.WriteFile(store[0], nil, 0o600))
	must.Do(t, os.WriteFile(store[1], nil, 0o600))
	if _, err := store.Read(); err == nil {
		t.Error("Read() with two corrupt copies succeeded, want an error")
	}
}

// If data_dir contains Raft state, changing the cluster name in the file must not remove addresses
// from the blocklist.
func TestBlocklistSurvivesClusterRename(t *testing.T) {
	dir := t.TempDir()
	own := netip.MustParsePrefix("192.0.2.9/24")
	written := addrs("192.0.2.1", "192.0.2.9")
	inFile := netip.MustParsePrefix("192.0.2.2/24")
	cfg := &config.Config{Cluster: "other", DataDir: dir, Address: netip.AddrPortFrom(own.Addr(), 7950),
		Document: fsm.Document{Groups: []fsm.Group{{Name: "web", Addresses: []netip.Prefix{inFile}}}}}
	store := NewStore(filepath.Join(dir, "quorate.yaml"), cfg)
	must.Do(t, store.Write(Blocklist{Cluster: "c", Addresses: written}))
	check := func(when string, want []netip.Addr) {
		t.Helper()
		if l, err := store.ForConfig(cfg); err != nil || !slices.Equal(l.Addresses, want) {
			t.Errorf("%s, ForConfig for a renamed cluster = %v, %v; want %v and no error", when, l.Addresses, err, want)
		}
	}
	check("with a new data_dir", nil)
	must.Do(t, os.WriteFile(filepath.Join(dir, "state"), nil, 0o600))
	check("with Raft state in data_dir", addrs("192.0.2.1", "192.0.2.2"))
}

// TestInterfacesSurviveClusterRename checks that a file that names another cluster does not remove
// the stored interfaces. At boot, an interface that has no address yet would be unprotected.
func TestInterfacesSurviveClusterRename(t *testing.T) {
	dir := t.TempDir()
	must.Do(t, os.WriteFile(filepath.Join(dir, "state"), nil, 0o600))
	stored := netip.MustParseAddr("fe80::1")
	inFile := netip.MustParsePrefix("fe80::2/64")
	cfg := &config.Config{
		Cluster: "other",
		DataDir: dir,
		Document: fsm.Document{
			Groups: []fsm.Group{{Name: "web", Interface: "eth1", Addresses: []netip.Prefix{inFile}}},
		},
	}
	store := NewStore(filepath.Join(dir, "quorate.yaml"), cfg)
	must.Do(t, store.Write(Blocklist{Cluster: "c", Addresses: []netip.Addr{stored}, Interfaces: []string{"eth0"},
		LinkLocal: map[netip.Addr][]string{stored: {"eth0"}}}))

	got := must.Get(store.ForConfig(cfg))(t)
	if want := []string{"eth0", "eth1"}; !slices.Equal(got.Interfaces, want) {
		t.Errorf("ForConfig for a renamed cluster: Interfaces = %q, want %q", got.Interfaces, want)
	}
	if d := cmp.Diff(map[netip.Addr][]string{stored: {"eth0"}, inFile.Addr(): {"eth1"}}, got.LinkLocal); d != "" {
		t.Errorf("ForConfig for a renamed cluster: LinkLocal differs (-want +got):\n%s", d)
	}
}

// NewStore must find data_dir even in an invalid configuration file. If the file's directory is
// read-only, data_dir holds the only copy of the blocklist.
func TestDataDirFromInvalidConfig(t *testing.T) {
	file := filepath.Join(t.TempDir(), "quorate.yaml")
	for text, want := range map[string]string{
		"cluster: [c\ndata_dir: /srv/quorate\nnode: a\n":   "/srv/quorate",
		"data_dir: \"/srv/my data\" # a disk\ncluster: [c": "/srv/my data",
		"data_dir: /srv/quorate   # a disk\r\n":            "/srv/quorate",
		"#data_dir: /srv/quorate\nvips:\n  data_dir: x\n":  config.DefaultDataDir,
		"data_dir:\ncluster: c\n":                          config.DefaultDataDir,
	} {
		must.Do(t, os.WriteFile(file, []byte(text), 0o600))
		wantStore := Store{file + ".guarded", filepath.Join(want, "guarded")}
		if got := NewStore(file, nil); !slices.Equal(got, wantStore) {
			t.Errorf("NewStore for the invalid configuration %q = %q, want %q", text, got, wantStore)
		}
	}
}

// After a rollback, `quorate guard` filters IP packets only if the stored blocklist has filter_ip.
func TestStoredBlocklistHasFilterIP(t *testing.T) {
	path := filepath.Join(t.TempDir(), "guarded")
	b := NewBlocklist(&config.Config{Cluster: "c"}, fsm.Document{}, addrs("192.0.2.200"), nil)
	must.Do(t, Store{path}.Write(b))
	if text := string(must.Get(os.ReadFile(path))(t)); !strings.Contains(text, `"filter_ip":true`) {
		t.Errorf("the stored blocklist is %s, want filter_ip to be true", text)
	}
}
