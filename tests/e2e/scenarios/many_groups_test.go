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
	const most = 56 << 20 // a third more than usual
	// With a short lease, three such nodes on one busy machine pass the groups round, and take the
	// processors from all other tests.
	const lease = 2 * time.Second
	c := formedCluster(t, lab.ClusterOptions{
		ProbeInterval:  slowProbes,
		ExtraGroups:    idleGroups(249),
		Lease:          lease,
		AdvertInterval: lease,
	})
	served := func(when string, from lab.Instant, asked *lab.Node) {
		t.Helper()
		until(t, "every group is served "+when, eventually.Slack, func() bool {
			s, err := asked.APIStatus(t.Context())
			return err == nil && len(s.VIPs) == 250 && !slices.ContainsFunc(s.VIPs, func(v lab.StatusVIP) bool {
				owner := c.Node(v.Owner)
				return !v.Open || owner == nil || !owner.Process().Running()
			})
		})
		t.Logf("every group is served %v %s", lab.Now().Sub(from), when)
	}
	served("after the first start", lab.Now(), c.Nodes[0])
	time.Sleep(5 * time.Second) // the announcements of the take-over are over
	for _, n := range c.Nodes {
		now := must.Get(n.Process().Usage())(t)
		if t.Logf("%s: %d MB", n.Name, now.Memory>>20); now.Memory > most {
			t.Errorf("%s takes %d MB, want at most %d", n.Name, now.Memory>>20, most>>20)
		}
	}

	owner := ownerOf(t, c)
	killed := lab.Now()
	must.Do(t, owner.Process().Kill())
	served("after the owner's end", killed, c.OtherNode(owner))
	must.Do(t, owner.Start())
	healthy(t, c)
	for _, n := range c.Nodes {
		must.Do(t, n.Process().Kill())
	}
	time.Sleep(lease)
	began := lab.Now()
	for _, n := range c.Nodes {
		must.Do(t, n.Start())
	}
	served("after a power cut", began, c.Nodes[0])
}

func idleGroups(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "g%d:\n  addresses: [10.1.%d.%d/32]\n  interface: eth0\n", i, i/250, 1+i%250)
	}
	return b.String()
}
