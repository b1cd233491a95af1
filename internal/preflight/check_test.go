package preflight

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl/fence"
)

// messages returns the text of each finding in r.
func messages(r Result) []string {
	return slicesx.Map(r.Findings, func(f Finding) string { return f.Message })
}

// TestAddressOfAnotherCluster checks the warning for a VIP, fe80::1, that is on the blocklist of
// another cluster's daemon on this host. That fence would block the VIP on every interface.
func TestAddressOfAnotherCluster(t *testing.T) {
	nstest.New(t).Run(t, func() error {
		gateway := netip.MustParsePrefix("fe80::1/64")
		f, err := fence.Open(fence.Options{Tag: host.FenceTag("first")})
		if err != nil {
			return err
		}
		defer f.Close()
		if err := f.SetBlocklist([]netip.Addr{gateway.Addr()}); err != nil {
			return err
		}
		if _, err := f.AttachAll(); err != nil {
			return err
		}
		for cluster, warnings := range map[string]int{"first": 0, "second": 1} {
			var r Result
			r.checkOtherFences(&config.Config{
				Cluster:  cluster,
				Role:     fsm.Member,
				Election: config.ElectRaft,
				Fence:    config.BPF,
				Document: fsm.Document{Groups: []fsm.Group{{Addresses: []netip.Prefix{gateway}}}},
			})
			got := messages(r)
			if r.errorCount() > 0 || len(got) != warnings ||
				warnings > 0 && !strings.Contains(got[0], "a single cluster can use it on several") {
				t.Errorf("checkOtherFences() for cluster %s found %q, want %d warnings about another cluster",
					cluster, got, warnings)
			}
		}
		return nil
	})
}
