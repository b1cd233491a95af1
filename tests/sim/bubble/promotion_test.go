package bubble

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// loseAfterWait cuts the power of a host at the first instant at which `quorate status --wait` would
// end on any of the observers, and checks that the remaining hosts serve the VIPs.
func (c *testCluster) loseAfterWait(lost *host, observers ...*host) {
	c.t.Helper()
	var endedOn *host
	c.await("status --wait to end on any host", 2*rejoinBound, func() bool {
		for _, h := range observers {
			if h.up() && diagnose.WaitReason(h.status()) == "" {
				endedOn = h
			}
		}
		return endedOn != nil
	})
	lost.proc.kill(true)
	what := fmt.Sprintf("the VIP to be up after the loss of %s, which status --wait on %s allowed",
		lost.name(), endedOn.name())
	c.run(2 * time.Second) // until the lease of the lost host has expired
	c.await(what, settleBound, func() bool { return c.checker.holder(vips[0]) != nil })
}

// TestHostIsLostAfterPromotion reinstalls a host, and loses the leader as soon as the wait ends. The
// third voter must know of the promotion by then, or it refuses to elect the new host.
func TestHostIsLostAfterPromotion(t *testing.T) {
	tier.Long(t)
	skipWithRaceDetector(t)
	for _, topo := range topologies {
		for seed := range uint64(2) {
			t.Run(fmt.Sprint(topo.name, "/", seed), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := topo.build(t, seed)
					c.autoRejoin = true
					c.rekeys = false
					for _, h := range c.hosts {
						must.Do(t, os.MkdirAll(h.dir, 0o700))
						must.Do(t, os.WriteFile(filepath.Join(h.dir, "allow-bootstrap"), nil, 0o600))
					}
					c.form()
					c.awaitThreeVoters()
					c.run(6 * time.Second)
					c.hosts[0].reimage()
					c.run(12 * time.Second)
					c.loseAfterWait(c.leader(), c.hosts...)
					c.killAll()
				})
			})
		}
	}
}

// TestHostIsLostAfterRemoval removes one of four voters, which is dead, and loses the leader as soon
// as the wait ends. Until the vote is revoked, a majority needs all three of the other hosts.
func TestHostIsLostAfterRemoval(t *testing.T) {
	withGrownCluster(t, 4, 0, func(c *testCluster) {
		c.awaitCurrentFormat()
		dead := c.hosts[3]
		dead.proc.kill(true)
		c.run(time.Second)
		leader := c.leader()
		must.Do(c.t, leader.proc.member.Agent().Remove(c.t.Context(), core.Removal{Node: dead.name(), Stopped: true}))
		c.loseAfterWait(leader, c.hosts[:3]...)
	})
}
