package stale

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vipctl/fence"
	"github.com/quorate/quorate/vipctl/kernel"
)

// buildAddressList merges the installed addresses with the fence entries, and lists each address
// once.
func TestBuildAddressList(t *testing.T) {
	const now = election.Instant(time.Hour)
	on := func(prefix string, valid time.Duration) kernel.InterfaceAddress {
		return kernel.InterfaceAddress{Link: "eth0", Prefix: netip.MustParsePrefix(prefix), Valid: valid}
	}
	managed := []kernel.InterfaceAddress{on("10.0.0.2/24", 2*time.Second), on("10.0.0.1/24", time.Second)}
	foreign := []kernel.InterfaceAddress{on("10.0.0.3/24", 0), on("10.0.0.6/24", time.Hour)} // the second is from DHCP
	entries := map[netip.Addr]election.Instant{
		netip.MustParseAddr("10.0.0.2"): now.Add(time.Second),
		netip.MustParseAddr("10.0.0.4"): now.Add(-fence.InboundDropPeriod),
		netip.MustParseAddr("10.0.0.5"): 0,
	}
	want := []Address{
		{Address: "10.0.0.1/24", Interface: "eth0", Fence: "none", ExpiresMS: 1000, ReachedMS: 1000},
		{Address: "10.0.0.2/24", Interface: "eth0", Fence: "open", FenceMS: 1000, ExpiresMS: 2000, ReachedMS: 2000},
		{Address: "10.0.0.3/24", Interface: "eth0", Fence: "none", ReachedMS: -1, Foreign: true},
		{Address: "10.0.0.4", Fence: "shut"},
		{Address: "10.0.0.5", Fence: "shut"},
		{
			Address:   "10.0.0.6/24",
			Interface: "eth0",
			Fence:     "none",
			ExpiresMS: 3_600_000,
			ReachedMS: 3_600_000,
			Foreign:   true,
		},
	}
	if d := cmp.Diff(want, buildAddressList(managed, foreign, entries, now)); d != "" {
		t.Errorf("buildAddressList result differs (-want +got):\n%s", d)
	}
}

// Inspect must not use the configuration file of a daemon other than the one that was queried.
func TestInspectSkipsOtherDaemonsConfig(t *testing.T) {
	file := filepath.Join(t.TempDir(), "quorate.yaml")
	text := "election: vrrp\nnode: n1\nsocket: /run/s\nvips: {web: {addresses: [192.0.2.200/24], vrrp: {id: 51}}}\n"
	must.Do(t, os.WriteFile(file, []byte(text), 0o600))
	if r := Inspect(file, "/run/other"); len(r.Unknown) != 1 ||
		!strings.Contains(r.Unknown[0], "belongs to the daemon at /run/s") || r.Node != "" {
		t.Errorf("Inspect with another daemon's socket = %+v, want no Node, and one Unknown item that names /run/s", r)
	}
	if r := Inspect(file, "/run/s"); r.Node != "n1" {
		t.Errorf("Inspect with the file's own socket = %+v, want Node n1", r)
	}
}
