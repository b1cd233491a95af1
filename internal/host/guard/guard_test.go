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
// the nftables table for IP packets, if it had one before.
func TestEnforceRestoresIPFilter(t *testing.T) {
	nstest.New(t).Run(t, func() error {
		b := Blocklist{Cluster: "c", Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.200")}}
		for _, b.FilterIP = range []bool{false, true} {
			if _, err := EnforceOnce(b); err != nil {
				return err
			}
			tables, err := exec.Command("nft", "list", "tables").Output()
			if err != nil {
				return fmt.Errorf("nft list tables: %w", err)
			}
			if got := strings.Contains(string(tables), "table inet"); got != b.FilterIP {
				t.Errorf("with FilterIP = %t, the table for IP packets exists = %t, want %[1]t", b.FilterIP, got)
			}
		}
		return nil
	})
}
