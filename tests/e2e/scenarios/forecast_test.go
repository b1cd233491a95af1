package scenarios

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestAddedAddressIsTaken adds an address that another host uses to a served group. No other node could
// bring the group up then, so every node must say so, and nothing may move the group.
func TestAddedAddressIsTaken(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := formedCluster(t, lab.ClusterOptions{ProbeInterval: slowProbes})
	waitUntilFaultTolerant(t, c)
	owner := ownerOf(t, c)
	standby := c.OtherNode(owner)
	waitForForecast(t, c, nodestatus.ResultHealthy, "")

	const taken = "10.0.0.77/24"
	printer := addHost(t, c.Lab, "printer", 60)
	runIP(t, printer, "addr", "add", taken, "dev", "eth0")
	current := mustCLI(t, c, owner, "history", "1")
	file := filepath.Join(t.TempDir(), "vips.yaml")
	edited := strings.Replace(current, lab.VIP4.String(), lab.VIP4.String()+", "+taken, 1)
	must.Do(t, os.WriteFile(file, []byte(edited), 0o600))
	mustCLI(t, c, owner, "apply", file)

	waitForForecast(t, c, nodestatus.ResultDown, nodestatus.CodeAddressTaken)
	expectCLI(t, c, standby, 1, []string{"would take " + lab.Group + " down"}, "status", "--wait", "1s")
	expectCLI(t, c, standby, 1, []string{"would stay down"}, "move", lab.Group, standby.Name)
	expectCLI(t, c, standby, 0, []string{"fails, the VIPs go down"}, "explain", lab.Group)

	runIP(t, printer, "addr", "del", taken, "dev", "eth0")
	waitForForecast(t, c, nodestatus.ResultHealthy, "")
}

// waitForForecast waits until every node predicts the given outcome for a failure of the owner.
func waitForForecast(t *testing.T, c *lab.Cluster, result nodestatus.Result, code nodestatus.Code) {
	t.Helper()
	for _, n := range c.Nodes {
		waitUntil(t, fmt.Sprintf("the forecast of %s is %s %s", n.Name, result, code), eventually.Slack, func() bool {
			f := api.FindGroup(fullStatus(t, n), lab.Group).Forecast
			return f != nil && f.IfFails.Result == result && f.IfFails.Code == code
		})
	}
}
