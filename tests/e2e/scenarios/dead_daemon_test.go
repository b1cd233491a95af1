package scenarios

import (
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
	"github.com/quorate/quorate/vipctl/fence"
)

// TestHostsDeadDaemon kills an owner permanently. Its stale kernel state may keep its host from
// reaching the new owner only for the time that the status reports.
func TestHostsDeadDaemon(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const backstop = 10 * time.Second // the lifetime of the addresses
	c := formedCluster(t, lab.ClusterOptions{IPv6: true})
	dead := ownerOf(t, c)
	must.Do(t, dead.Process().Kill())
	if !hasAddress(t, dead, lab.VIP4.Addr()) || !hasAddress(t, dead, lab.VIP6.Addr()) {
		t.Fatalf("%s lacks a VIP right after its daemon was killed, want both to remain", dead.Name)
	}
	_, out := runOn(t, dead.Host, dead.Binary, "status", "--config", dead.Config)
	stillThere := hasAddress(t, dead, lab.VIP4.Addr()) && hasAddress(t, dead, lab.VIP6.Addr())
	want := []string{lab.VIP4.String(), lab.VIP6.Addr().String(), "OWNER REACHABLE", "in "}
	if stillThere && !containsAll(out, want...) {
		t.Errorf("quorate status on the host of the killed daemon printed:\n%s\nwant it to contain %q", out, want)
	}
	rest := c.Without(dead)
	waitHealthy(t, rest)
	for _, vip := range c.VIPAddrs() {
		service := net.JoinHostPort(vip.String(), strconv.Itoa(lab.EchoPort))
		limit := backstop + fence.InboundDropPeriod + eventually.Slack
		waitUntil(t, dead.Name+" reaches "+vip.String()+" at its new owner", limit, func() bool {
			return servedBy(t, dead.Host, service) == ownerOf(t, rest).Host.Name
		})
	}
	_, out = runOn(t, dead.Host, dead.Binary, "status", "--config", dead.Config)
	if strings.Count(out, "yes") != len(c.VIPAddrs()) {
		t.Errorf("quorate status on the host of the killed daemon printed:\n%s\nwant OWNER REACHABLE to be yes for both VIPs",
			out)
	}
}
