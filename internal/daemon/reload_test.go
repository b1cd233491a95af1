package daemon

import (
	"log/slog"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
)

// TestDiffConfig checks which settings a reload applies, and the hints for the others.
func TestDiffConfig(t *testing.T) {
	active := config.Config{
		Cluster: "prod",
		Node:    "n1",
		Lease:   250 * time.Millisecond,
		HTTP:    "127.0.0.1:7951",
		Peers:   []netip.AddrPort{netip.MustParseAddrPort("10.0.0.1:7950")},
	}
	tests := []struct {
		key      string
		change   func(*config.Config)
		formed   bool
		wantHint string // a substring of the hint; empty if a reload applies the change
	}{
		{"log", func(c *config.Config) { c.Log.Level = slog.LevelDebug }, true, ""},
		{"log", func(c *config.Config) { c.Log.JSON = true }, true, ""},
		{"fifo", func(c *config.Config) { c.FIFO = "/run/pipe" }, true, ""},
		{"http", func(c *config.Config) { c.HTTP = "" }, true, ""},
		{"http", func(c *config.Config) { c.HTTP = "127.0.0.1:7952" }, true, ""},
		{"http", func(c *config.Config) { c.HTTP = "0.0.0.0:7951" }, true, "restart the daemon: the port is in use"},
		{"peers", func(c *config.Config) { c.Peers = nil }, true, ""},
		{"peers", func(c *config.Config) { c.Peers = nil }, false, "no quorum since startup"},
		{"cluster", func(c *config.Config) { c.Cluster = "test" }, true, "restart"},
		{"node", func(c *config.Config) { c.Node = "n2" }, true, "restart"},
		{"address", func(c *config.Config) { c.Address = netip.MustParseAddrPort("10.0.0.2:7950") }, true, "restart"},
		{"second_network", func(c *config.Config) { c.SecondNetwork = netip.MustParsePrefix("10.1.0.0/24") }, true,
			"restart"},
		{"key_file", func(c *config.Config) { c.KeyFile = "/k" }, true, "restart"},
		{"tls", func(c *config.Config) { c.TLS = &config.TLSFiles{CA: "/ca"} }, true, "restart"},
		{"bgp", func(c *config.Config) { c.BGP = &config.BGP{AS: 64512, Password: "hush"} }, true, "restart"},
		{"data_dir", func(c *config.Config) { c.DataDir = "/d" }, true, "move the directory first"},
		{"role", func(c *config.Config) { c.Role = 2 }, true, "restart"},
		{"witness", func(c *config.Config) { c.Witness.Addr = netip.MustParseAddrPort("10.0.0.9:7950") }, true,
			"restart"},
		{"election", func(c *config.Config) { c.Election = config.ElectVRRP }, true, "stop all nodes"},
		{"lease", func(c *config.Config) { c.Lease = time.Second }, true, "do this one node at a time"},
		{"renew", func(c *config.Config) { c.Renew = time.Second }, true, "restart"},
		{"fence", func(c *config.Config) { c.Fence = config.Lifetime }, true, "restart"},
		{"auto_rejoin", func(c *config.Config) { c.AutoRejoin = true }, true, "restart"},
		{"speaks_for", func(c *config.Config) { c.SpeaksFor = []string{"web"} }, true, "restart"},
		{"socket", func(c *config.Config) { c.Socket = "/s" }, true, "restart"},
	}
	other := config.Config{Election: config.ElectVRRP, Node: "n1", HTTP: "127.0.0.1:7952"}
	if got := diffConfig(&active, &other, true, true); len(got) != 1 || got[0].key != "election" {
		t.Errorf("diffConfig with a different election mode = %+v, want only the change of election", got)
	}
	if got := diffConfig(&active, &active, true, true); len(got) != 0 {
		t.Errorf("diffConfig of identical configurations = %+v, want no changes", got)
	}
	oldWitness, newWitness := active, active
	oldWitness.Witness.Addr = netip.MustParseAddrPort("10.0.0.8:7950")
	newWitness.Witness.Addr = netip.MustParseAddrPort("10.0.0.9:7950")
	if got := diffConfig(&oldWitness, &newWitness, true, true); len(got) != 1 || got[0].hint != "" {
		t.Errorf("diffConfig with another witness = %+v, want one change without a hint", got)
	}
	if got := diffConfig(&oldWitness, &active, true, true); len(got) != 1 || got[0].hint == "" {
		t.Errorf("diffConfig without the witness = %+v, want one change that needs a restart", got)
	}
	corrected := active
	corrected.HTTP = "0.0.0.0:7951"
	if got := diffConfig(&active, &corrected, true, false); len(got) != 1 || got[0].hint != "" {
		t.Errorf("diffConfig with a new http address on the port of a failed listener = %+v, want one change without a hint",
			got)
	}
	covered := map[string]bool{}
	for _, tt := range tests {
		covered[strings.ReplaceAll(tt.key, "_", "")] = true
	}
	for f := range reflect.TypeFor[config.Config]().Fields() {
		name := strings.ToLower(f.Name)
		if f.IsExported() && name != "document" && name != "warnings" && name != "taken" && !covered[name] {
			t.Errorf("config.Config.%s has no test case, want one for every node-local setting that diffConfig must compare",
				f.Name)
		}
	}
	for _, tt := range tests {
		file := active
		tt.change(&file)
		got := diffConfig(&active, &file, tt.formed, true)
		if len(got) != 1 || got[0].key != tt.key {
			t.Errorf("diffConfig after changing %s = %+v, want one change of that key", tt.key, got)
			continue
		}
		change := got[0]
		if (change.hint == "") != (tt.wantHint == "") || !strings.Contains(change.hint, tt.wantHint) {
			t.Errorf("diffConfig hint for %s = %q, want one containing %q (none if that is empty)",
				tt.key, change.hint, tt.wantHint)
		}
		if change.active == change.file {
			t.Errorf("diffConfig shows both values of %s as %q, want them to differ", tt.key, change.file)
		}
		if strings.Contains(change.file, "hush") {
			t.Errorf("diffConfig shows the new value of %s as %q, want the password omitted", tt.key, change.file)
		}
	}
}

// TestFileComparedOncePerRevision checks that a status request after a reload does not compare the
// file with the cluster configuration again, unless that configuration has changed.
func TestFileComparedOncePerRevision(t *testing.T) {
	web := fsm.Group{Name: "web", Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.200/24")}}
	db := fsm.Group{Name: "db", Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.201/24")}}
	m := &driftMonitor{path: "quorate.yaml", file: fsm.Document{Groups: []fsm.Group{web}}}
	for i, step := range []struct {
		cluster []fsm.Group
		want    string // part of the problem; empty for none
	}{
		{nil, "quorate apply quorate.yaml"},
		{[]fsm.Group{db, web}, "add db to the file"},
		{[]fsm.Group{web}, ""},
		{[]fsm.Group{db, web}, ""}, // another file was applied after this one
	} {
		have := fsm.Document{Revision: uint64(i + 1), Groups: step.cluster}
		st := &fsm.State{Level: fsm.Level, Cluster: fsm.ClusterID{1}, Document: have}
		result, _ := m.compare(st)
		first := diagnose.DescribeUnappliedFile(result)
		if (first == "") != (step.want == "") || !strings.Contains(first, step.want) {
			t.Errorf("revision %d: the unapplied-file problem = %q, want one containing %q (none if that is empty)",
				have.Revision, first, step.want)
		}
		var again *nodestatus.UnappliedFile
		allocs := testing.AllocsPerRun(100, func() { again, _ = m.compare(st) })
		if allocs != 0 || again != result {
			t.Errorf("revision %d: a repeated compare allocates %v times and returns %v, want 0 and the cached %v",
				have.Revision, allocs, again, result)
		}
	}
}
