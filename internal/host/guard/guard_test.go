package guard

import (
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/nstest"
)

// TestEnforceRestoresIPFilter checks that a host whose daemon does not start after a reboot gets
// the nftables table for IP packets, even if its stored blocklist lacks filter_ip.
func TestEnforceRestoresIPFilter(t *testing.T) {
	nstest.New(t).Run(t, func() error {
		b := Blocklist{Cluster: "c", Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.200")}}
		if _, err := EnforceOnce(b); err != nil {
			return err
		}
		tables, err := exec.Command("nft", "list", "tables").Output()
		if err != nil {
			return fmt.Errorf("nft list tables: %w", err)
		}
		if !strings.Contains(string(tables), "table inet") {
			t.Errorf("nftables tables after EnforceOnce:\n%s\nwant one for IP packets", tables)
		}
		return nil
	})
}
