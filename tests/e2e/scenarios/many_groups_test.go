package scenarios

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestEdgeIdle checks the memory usage of an idle node with hundreds of groups; tests/tools/bench
// measures the other idle costs. The test then kills the owner, and finally simulates a power
// failure on all hosts. Every group must be served again after each fault.
func TestEdgeIdle(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const maxMemory = 56 << 20 // a third more than usual
	// With a short lease, three such nodes on one busy machine keep moving the groups, and starve
	// all other tests of CPU time.
	const lease = 2 * time.Second
	c := formedCluster(t, lab.ClusterOptions{
		ProbeInterval:  slowProbes,
		ExtraGroups:    idleGroups(249),
		Lease:          lease,
		AdvertInterval: lease,
	})
	waitAllServed := func(when string, from lab.Instant, asked *lab.Node) {
		t.Helper()
		waitUntil(t, "every group is served "+when, eventually.Slack, func() bool {
			s, err := asked.APIStatus(t.Context())
			return err == nil && len(s.VIPs) == 250 && !slices.ContainsFunc(s.VIPs, func(v lab.StatusVIP) bool {
				owner := c.Node(v.Owner)
				return !v.Open || owner == nil || !owner.Process().Running()
			})
		})
		t.Logf("every group is served %v %s", lab.Now().Sub(from), when)
	}
	waitAllServed("after the first start", lab.Now(), c.Nodes[0])
	time.Sleep(5 * time.Second) // until the new owner has finished its announcements
	for _, n := range c.Nodes {
		usage := must.Get(n.Process().Usage())(t)
		t.Logf("%s uses %d MB", n.Name, usage.Memory>>20)
		if usage.Memory > maxMemory {
			t.Errorf("%s uses %d MB of memory with 250 groups, want at most %d MB",
				n.Name, usage.Memory>>20, maxMemory>>20)
		}
	}

	owner := ownerOf(t, c)
	killed := lab.Now()
	must.Do(t, owner.Process().Kill())
	waitAllServed("after the owner was killed", killed, c.OtherNode(owner))
	must.Do(t, owner.Start())
	waitHealthy(t, c)
	for _, n := range c.Nodes {
		must.Do(t, n.Process().Kill())
	}
	time.Sleep(lease)
	began := lab.Now()
	for _, n := range c.Nodes {
		must.Do(t, n.Start())
	}
	waitAllServed("after a power failure", began, c.Nodes[0])
}

func idleGroups(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "g%d:\n  addresses: [10.1.%d.%d/32]\n  interface: eth0\n", i, i/250, 1+i%250)
	}
	return b.String()
}
