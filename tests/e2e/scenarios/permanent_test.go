package scenarios

import (
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
	"github.com/quorate/quorate/vipctl/fence"
)

// TestHostsPermanentVIP makes the VIPs of an active group permanent, and kills the owner. Its host
// must not serve them, even to local programs, and its next daemon must remove them.
func TestHostsPermanentVIP(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := formedCluster(t, lab.ClusterOptions{IPv6: true})
	for _, n := range c.Nodes {
		for _, vip := range []string{lab.VIP4.String(), lab.VIP6.String()} {
			editConfig(t, n, vip, `{address: "`+vip+`", permanent: true}`)
		}
	}
	mustCLI(t, c, c.Nodes[0], "apply", c.Nodes[0].Config)
	waitHealthy(t, c)
	dead := ownerOf(t, c)
	waitUntil(t, "the VIPs are permanent and preferred", 15*time.Second, func() bool {
		addrs := runIP(t, dead.Host, "address", "show", "dev", "eth0")
		return !strings.Contains(addrs, "dynamic") && !strings.Contains(addrs, "deprecated")
	})
	if code, out := runOn(t, dead.Host, dead.Binary, "check", dead.Config); code != 0 {
		t.Errorf("quorate check on the owner exited with %d, want 0:\n%s", code, out)
	}

	must.Do(t, dead.Process().Kill())
	waitHealthy(t, c.Without(dead))
	time.Sleep(fence.InboundDropPeriod) // the fence now relaxes its block of other VIPs
	for _, vip := range c.VIPAddrs() {
		if !hasAddress(t, dead, vip) {
			t.Errorf("%s is gone from the host of the killed daemon, want it to remain", vip)
		}
		service := net.JoinHostPort(vip.String(), strconv.Itoa(lab.EchoPort))
		if got := servedBy(t, dead.Host, service); got != "" {
			t.Errorf("a program on the host of the killed daemon reached %s on %s, want no reply", vip, got)
		}
	}

	must.Do(t, dead.Start())
	waitHealthy(t, c)
	waitOnlyOwnerHasVIPs(t, c)
	checkWholeRun(t, c)
}
