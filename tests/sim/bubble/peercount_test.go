package bubble

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/internal/cluster"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// limitBootstrap makes the hosts apply the limits on the size of a new cluster, as the daemon does.
func (c *testCluster) limitBootstrap(hosts []*host) {
	c.editConfig = func(p *process, cfg *cluster.Config) {
		if slices.Contains(hosts, p.host) {
			cfg.BootstrapProblem, _ = config.BootstrapProblem(cfg.Config)
		}
	}
}

// One host with an unsuitable file must be enough to prevent a new cluster, whether it would form the
// cluster or only promise to join it.
func TestUnsuitablePeersFormNoCluster(t *testing.T) {
	tier.Long(t)
	for _, size := range []int{2, 8} {
		for limited := range 2 {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, size, 1)
				c.limitBootstrap([]*host{c.hosts[limited]})
				for _, h := range c.hosts {
					h.start()
				}
				c.run(15 * time.Second)
				if slices.ContainsFunc(c.hosts, (*host).formed) {
					c.fail("%d hosts formed a cluster, want %s to prevent it", size, c.hosts[limited].name())
				}
				c.killAll()
			})
		}
	}
}

// A second and an eighth node list peers that cannot form a cluster, and must join all the same.
func TestUnsuitablePeersJoin(t *testing.T) {
	for _, size := range []int{2, 8} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, size, 1)
			c.founders = size - 1
			c.limitBootstrap(c.hosts)
			for _, h := range c.hosts[:c.founders] {
				h.start()
			}
			c.await("the founders to form the cluster", time.Minute, c.hosts[0].formed)
			added := c.hosts[c.founders]
			added.start()
			c.await(added.name()+" to join", time.Minute, added.formed)
			c.killAll()
		})
	}
}
