package preflight

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestNotANodeReason checks which machines count as a node. A machine does if it has a node's
// address or a data directory, or, with election: vrrp, an interface for a group.
func TestNotANodeReason(t *testing.T) {
	const cluster = "cluster: prod\npeers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]\nkey_file: /k\n" +
		"vips: {web: {addresses: [10.0.0.200/24]}}\n"
	const router = "election: vrrp\nsocket: /nowhere/s\nvips: {web: {addresses: [10.0.0.200/24], vrrp: {id: 51}}}\n"
	loopbackCluster := strings.NewReplacer("[10.0.0.200", "[10.0.0.200", "10.0.0.", "127.0.0.").Replace(cluster)
	for name, tc := range map[string]struct {
		text, hostAddr string
		want           string // part of the reason; empty if the machine is a node
	}{
		"a node":   {cluster + "data_dir: /nowhere", "10.0.0.2/24", ""},
		"a laptop": {cluster + "data_dir: /nowhere", "192.0.2.7/24", "not a node of cluster prod"},
		"on the nodes' network": {cluster + "data_dir: /nowhere", "10.0.0.7/24",
			"The plan below is for the node at 10.0.0.1:7950"},
		"a node that was moved":  {cluster + "data_dir: " + t.TempDir(), "10.0.0.7/24", ""},
		"all nodes on loopback":  {loopbackCluster + "data_dir: /nowhere", "192.0.2.7/24", ""},
		"a router":               {router, "10.0.0.7/24", ""},
		"a laptop with a router": {router, "192.0.2.7/24", "no interface for any group"},
	} {
		t.Run(name, func(t *testing.T) {
			host := config.Host{Name: func() (string, error) { return "n1", nil }}
			cfg := must.Get(host.Parse("a file", []byte(tc.text)))(t)
			links := []config.Link{
				{
					Name:      "lo",
					Loopback:  true,
					Addresses: []config.LinkAddress{{Prefix: netip.MustParsePrefix("127.0.0.1/8")}},
				},
				{Name: "eth0", Addresses: []config.LinkAddress{{Prefix: netip.MustParsePrefix(tc.hostAddr)}}},
			}
			if got := notANodeReason(cfg, links); (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
				t.Errorf("notANodeReason() = %q, want it to contain %q (empty if that is empty)", got, tc.want)
			}
		})
	}
}
