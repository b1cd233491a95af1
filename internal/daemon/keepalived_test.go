package daemon

import (
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/internal/nodestatus"
)

func statusWithManualVIPs(addresses ...string) *nodestatus.Status {
	var s nodestatus.Status
	for _, a := range addresses {
		s.AppendProblems(nodestatus.Problem{Code: nodestatus.CodeManualVIP, Address: a, Message: "manual"})
	}
	return &s
}

func TestStatusNamesKeepalived(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		scans := 0
		k := keepalivedFinder{scan: func() []netip.Addr {
			scans++
			return []netip.Addr{netip.MustParseAddr("10.0.0.201")}
		}}
		k.describe(statusWithManualVIPs())
		if scans != 0 {
			t.Errorf("describe() without a manual VIP scanned %d times, want 0", scans)
		}
		s := statusWithManualVIPs("10.0.0.200", "10.0.0.201")
		k.describe(s)
		named := strings.Contains(s.Problems[1], "disable --now keepalived") && s.ProblemDetails[1].Message == s.Problems[1]
		if s.Problems[0] != "manual" || !named || scans != 1 {
			t.Errorf("describe() gave %q after %d scans, want keepalived named in the second problem only, after 1 scan",
				s.Problems, scans)
		}
	})
}

func TestStatusDoesNotWaitForKeepalivedScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang := make(chan []netip.Addr)
		defer close(hang)
		k := keepalivedFinder{scan: func() []netip.Addr { return <-hang }}
		s := statusWithManualVIPs("10.0.0.200")
		k.describe(s)
		if s.Problems[0] != "manual" {
			t.Errorf("describe() with a hung scan gave %q, want the problem unchanged", s.Problems)
		}
	})
}

func TestSlowKeepalivedScanRunsLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		scans := 0
		k := keepalivedFinder{scan: func() []netip.Addr {
			scans++
			time.Sleep(150 * time.Millisecond)
			return nil
		}}
		for range 60 {
			k.describe(statusWithManualVIPs("10.0.0.200"))
			time.Sleep(time.Second)
		}
		if scans != 4 {
			t.Errorf("a scan of 150 ms ran %d times in a minute, want 4", scans)
		}
	})
}
