package preflight

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

// fileWithPeers returns a configuration for n nodes, none of which is this machine.
func fileWithPeers(n int, extra string) string {
	var peers []string
	for i := range n {
		peers = append(peers, fmt.Sprintf("198.51.100.%d:7950", i+1))
	}
	return "cluster: prod\nnode: n1\nkey_file: /k\ndata_dir: /nowhere\nvips: {web: {addresses: [198.51.100.200/24]}}\n" +
		"peers: [" + strings.Join(peers, ", ") + "]\n" + extra
}

// TestPrescribedEdits checks the files that result from the edits of `peers` and `witness` in the
// manual and in the fixes of findings. All must be valid, and say so if they form no new cluster.
func TestPrescribedEdits(t *testing.T) {
	const witness = "witness: 198.51.100.7:7950/copdsqhgjnkjc4rardm2bv2bmiaqeayeaudaocajbifqy6jodxyq\n"
	for edit, tc := range map[string]struct {
		peers     int
		extra     string
		wantForms bool
	}{
		"remove one of three nodes, or add a second": {2, "", false},
		"remove one of three nodes with auto_rejoin": {2, "auto_rejoin: true\n", true},
		"remove all other nodes":                     {1, "", true},
		"begin a migration, or remove one of a pair": {1, witness, true},
		"end a migration, or give a pair a witness":  {2, witness, true},
		"add a third node to a pair":                 {3, witness, true},
		"add a fourth node":                          {4, "", true},
		"add a seventh node":                         {7, "", true},
		"add an eighth node":                         {8, "", false},
		"add an eighth node with auto_rejoin":        {8, "auto_rejoin: true\n", false},
		"list all members of the largest cluster":    {election.MaxNodes, "", false},
	} {
		t.Run(edit, func(t *testing.T) {
			r := must.Get(Check(t.Context(), strings.NewReader(fileWithPeers(tc.peers, tc.extra)), "-"))(t)
			if !r.Valid {
				t.Fatalf("Check() = %+v, want a valid file", r)
			}
			links := []config.Link{{
				Name:      "eth0",
				Addresses: []config.LinkAddress{{Prefix: netip.PrefixFrom(r.Config.Address.Addr(), 24)}},
			}}
			if err := config.CheckFirstStart(r.Config, links); err != nil {
				t.Errorf("CheckFirstStart() = %v, want a daemon that starts", err)
			}
			if err := config.CheckBootstrap(r.Config); (err == nil) != tc.wantForms {
				t.Errorf("CheckBootstrap() = %v, want success: %t", err, tc.wantForms)
			}
			said := strings.Join(slices.Concat(r.Notes, r.Config.Warnings), "\n")
			if strings.Contains(said, "new cluster") == tc.wantForms {
				t.Errorf("Check() says %q, want a remark about a new cluster: %t", said, !tc.wantForms)
			}
		})
	}
}

func TestTooManyPeers(t *testing.T) {
	const n = election.MaxNodes + 1
	if r := must.Get(Check(t.Context(), strings.NewReader(fileWithPeers(n, "")), "-"))(t); r.Valid {
		t.Errorf("Check() accepts %d peers, want an error", n)
	}
}
