package scenarios

import (
	"net"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestManagementNetworkFails runs the nodes on a management network, with the clients' LAN as their
// second network. The management network loses carrier, and its addresses are removed, as a network
// manager does. The VIP and its health check must not notice, and a node must be able to restart.
func TestManagementNetworkFails(t *testing.T) {
	t.Parallel()
	c := newManagedCluster(t)
	owner := ownerOf(t, c)
	standby := c.OtherNode(owner)
	epoch := groupOf(t, owner).Epoch
	waitForSinglePath(t, c, false)

	for _, n := range c.Nodes {
		must.Do(t, run("ip", "-n", c.Lab.SwitchNamespace(), "link", "set", "s"+n.Name, "down"))
		runIP(t, n.Host, "-4", "address", "flush", "dev", "eth1")
	}
	waitForSinglePath(t, c, true)
	report := cliOutput(t, c, owner, "doctor")
	if want := []string{"network-path", "on the first network, UDP from"}; !containsAll(report, want...) {
		t.Errorf("quorate doctor printed:\n%s\nwant %q in it", report, want)
	}

	must.Do(t, standby.Process().Stop(eventually.Slack))
	must.Do(t, standby.Start())
	waitUntilFaultTolerant(t, c)
	waitUntil(t, "members shows both paths", time.Second, func() bool {
		return containsAll(mustCLI(t, c, standby, "members"), "first down, second up ("+owner.Host.IPv4.String())
	})
	if v := fullStatus(t, owner).VIPs[0]; v.Epoch != epoch || len(v.FailingReasons) > 0 {
		t.Errorf("the group has epoch %d and the failures %q, want epoch %d and none", v.Epoch, v.FailingReasons, epoch)
	}
	must.Do(t, c.Move(t.Context(), owner, standby))
	waitForOwner(t, standby, lab.Group, standby, time.Second)
}

// newManagedCluster forms a cluster whose node addresses are on eth1, and are not set explicitly. Each
// node checks its own web server by a URL without a host.
func newManagedCluster(t *testing.T) *lab.Cluster {
	t.Helper()
	c := newCluster(t, lab.ClusterOptions{
		SecondNetwork:  true,
		Lease:          lab.LongLease,
		AdvertInterval: lab.LongAdvertInterval,
		ProbeInterval:  slowProbes,
		Checks:         "checks: {site: {http: {url: 'http://:8080/'}, interval: 1s}}\n",
		ExtraGroupKeys: "checks: [site]",
	})
	for _, n := range c.Nodes {
		editConfig(t, n, "address: "+n.Host.IPv4.String()+":7950\n", "")
		editConfig(t, n, "10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950", "10.0.79.1:7950, 10.0.79.2:7950, 10.0.79.3:7950")
		editConfig(t, n, "10.0.79.0/24", "10.0.0.0/24")
		var listener net.Listener
		must.Do(t, n.Host.Do(func() (err error) {
			listener, err = net.Listen("tcp4", ":8080")
			return err
		}))
		t.Cleanup(func() { listener.Close() })
		go http.Serve(listener, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	}
	must.Do(t, c.Form(t.Context()))
	waitUntilFaultTolerant(t, c)
	return c
}

func waitForSinglePath(t *testing.T, c *lab.Cluster, want bool) {
	t.Helper()
	isSinglePath := func(f diagnose.Finding) bool { return f.ID == "single-path" }
	for _, n := range c.Nodes {
		waitUntil(t, n.Name+" has the expected state of the finding single-path", 15*time.Second, func() bool {
			return slices.ContainsFunc(diagnose.Findings(fullStatus(t, n)), isSinglePath) == want
		})
	}
}
