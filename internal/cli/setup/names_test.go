package setup

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

const (
	importedNames = "# Node names for quorate init --invite: n1=127.0.0.1 n2=127.0.0.2\n"
	// importedFile has two hosts with a keepalived.conf, and one without.
	importedFile = config.ImportHeader + " for n1 from n1.conf, n2.conf.\n" + importedNames + `cluster: prod
node: n1
address: 127.0.0.1:7950
peers: [127.0.0.1:7950, 127.0.0.2:7950, 127.0.0.3:7950]
key_file: /etc/quorate/cluster.key
vips:
  web: {addresses: [10.0.0.200/24], interface: eth0, placement: priority, priority: {n1: 150, n2: 100}}
`
)

func TestIdentityOf(t *testing.T) {
	var free JoinIdentity
	witness := JoinIdentity{Witness: true}
	named := func(names ...string) JoinIdentity { return JoinIdentity{Names: names} }
	const priorities = ", placement: priority, priority: {n1: 150, n2: 100}"
	for name, tc := range map[string]struct {
		edits         []string // pairs of old and new text
		formed        bool
		second, third JoinIdentity
	}{
		"as imported":      {second: named("n2"), third: witness},
		"not imported":     {edits: []string{"# ", "## "}, second: free, third: free},
		"running cluster":  {formed: true, second: named("n2"), third: free},
		"priority added":   {edits: []string{"n2: 100", "n2: 100, n3: 50"}, second: named("n2"), third: named("n3")},
		"no priorities":    {edits: []string{priorities, ""}, second: named("n2"), third: witness},
		"no names":         {edits: []string{importedNames, ""}, second: named("n2"), third: named("n2")},
		"address changed":  {edits: []string{"n2=127.0.0.2", "n2=127.0.0.9"}, second: named("n2"), third: named("n2")},
		"first is renamed": {edits: []string{"node: n1", "node: n2"}, second: named("n1"), third: named("n1")},
		"second is renamed": {
			edits: []string{"n2: 100", "b: 100, c: 50"}, second: named("b", "c"), third: named("b", "c"),
		},
		"renamed in a running cluster": {edits: []string{"n2: 100", "b: 100"}, formed: true, second: free, third: free},
		"running without priorities":   {edits: []string{priorities, ""}, formed: true, second: free, third: free},
	} {
		t.Run(name, func(t *testing.T) {
			text := strings.NewReplacer(tc.edits...).Replace(importedFile)
			files := must.Get(parseConfig("quorate.yaml", []byte(text)))(t)
			var cluster ClusterInfo
			if tc.formed {
				cluster.Document = &files.Config.Document
			}
			for addr, want := range map[string]JoinIdentity{"127.0.0.2": tc.second, "127.0.0.3": tc.third} {
				got := files.IdentityOf(netip.MustParseAddr(addr), cluster)
				if diff := cmp.Diff(want, got, cmpopts.EquateEmpty()); diff != "" {
					t.Errorf("IdentityOf(%s) differs (-want +got):\n%s", addr, diff)
				}
			}
		})
	}
}

// TestJoinWithImportedFile checks that a host gets the file only under its imported name, together with
// the names and with the edits that were made after the token was issued.
func TestJoinWithImportedFile(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "quorate.yaml")
	text := strings.Replace(importedFile, "/etc/quorate", dir, 1)
	must.Do(t, os.WriteFile(path, []byte(text), 0o600))
	must.Do(t, peerlink.WriteKey(filepath.Join(dir, "cluster.key")))
	tok, _ := serveConfig(t, path, time.Hour, ClusterInfo{})
	var got Files
	join := func(name, address string, witness bool) error {
		req := joinRequestFor(name, address)
		req.Witness = witness
		return Join(t.Context(), tok, req, func(f Files) error { got = f; return nil })
	}
	for _, tc := range []struct {
		name, address string
		witness       bool
		want          string
	}{
		{"lb2", "127.0.0.2", false, "run the same command with --node n2"},
		{"n1", "127.0.0.2", false, "run the same command with --node n2"},
		{"n2", "127.0.0.2", true, "cannot join as the witness n2"},
		{"n3", "127.0.0.3", false, "has no priority for the host at 127.0.0.3"},
		{"n2", "127.0.0.3", false, "has no priority for the host at 127.0.0.3"},
		{"n2", "127.0.0.3", true, "has no priority for the host at 127.0.0.3"},
	} {
		if err := join(tc.name, tc.address, tc.witness); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("Join(%s at %s, witness %t) = %v, want an error containing %q",
				tc.name, tc.address, tc.witness, err, tc.want)
		}
	}
	must.Do(t, join("n3", "127.0.0.3", true))

	must.Do(t, os.WriteFile(path, []byte(text+"lease: 2s\n"), 0o600))
	must.Do(t, join("n2", "127.0.0.2", false))
	joined := filepath.Join(t.TempDir(), "quorate.yaml")
	got.Config.KeyFile = joined + ".key"
	must.Do(t, got.Write(joined))
	written := must.Get(LoadConfig(joined))(t)
	if written.Config.Node != "n2" || written.Config.Lease != 2*time.Second || written.Imported.Comment() != importedNames {
		t.Errorf("the joined host has the file\n%s\nwant node n2, a lease of 2s and the comment %q",
			written.renderConfig(), importedNames)
	}
}

func TestEnsureKey(t *testing.T) {
	dir := t.TempDir()
	cfg := &config.Config{KeyFile: filepath.Join(dir, "etc", "cluster.key"), DataDir: filepath.Join(dir, "data")}
	for _, situation := range []string{"no data directory", "an empty data directory"} {
		if created, err := EnsureKey(cfg); !created || err != nil {
			t.Fatalf("EnsureKey() with %s = %t, %v; want a new key", situation, created, err)
		}
		must.Get(peerlink.LoadKeys(cfg.KeyFile))(t)
		key := must.Get(os.ReadFile(cfg.KeyFile))(t)
		created, err := EnsureKey(cfg)
		if after := must.Get(os.ReadFile(cfg.KeyFile))(t); created || err != nil || string(after) != string(key) {
			t.Errorf("EnsureKey() with a key = %t, %v; want the key unchanged", created, err)
		}
		must.Do(t, os.Remove(cfg.KeyFile))
		must.Do(t, os.MkdirAll(cfg.DataDir, 0o700))
	}
	must.Do(t, os.WriteFile(filepath.Join(cfg.DataDir, "raft.db"), nil, 0o600))
	if _, err := EnsureKey(cfg); err == nil || !strings.Contains(err.Error(), "copy the key from another node") {
		t.Errorf("EnsureKey() with data = %v, want an error that says to copy the key", err)
	}
	if _, err := os.Stat(cfg.KeyFile); err == nil {
		t.Error("EnsureKey() created a key for a node with data")
	}
}
