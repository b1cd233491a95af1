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
	if !holds(t, dead, lab.VIP4.Addr()) || !holds(t, dead, lab.VIP6.Addr()) {
		t.Fatalf("%s lacks a VIP right after its daemon was killed, want both to remain", dead.Name)
	}
	_, out := call(t, dead.Host, dead.Binary, "status", "--config", dead.Config)
	stillThere := holds(t, dead, lab.VIP4.Addr()) && holds(t, dead, lab.VIP6.Addr())
	if stillThere && !hasAll(out, lab.VIP4.String(), lab.VIP6.Addr().String(), "OWNER REACHABLE", "in ") {
		t.Errorf("status on the host of the dead daemon:\n%s", out)
	}
	rest := c.Without(dead)
	healthy(t, rest)
	for _, vip := range c.VIPAddrs() {
		until(t, dead.Name+" reaches "+vip.String()+" at its new owner",
			backstop+fence.InboundDropPeriod+eventually.Slack, func() bool {
				return servedBy(t, dead.Host, net.JoinHostPort(vip.String(), strconv.Itoa(lab.EchoPort))) == ownerOf(t,
					rest).Host.Name
			})
	}
	if _, out := call(t, dead.Host, dead.Binary, "status", "--config", dead.Config); strings.Count(out,
		"yes") != len(c.VIPAddrs()) {
		t.Errorf("status when both are reached:\n%s", out)
	}
}
