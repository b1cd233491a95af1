package bubble

import (
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestOutageStart loses the only host that is not drained, and checks the start of the outage in the
// status of another host.
func TestOutageStart(t *testing.T) {
	for _, tc := range []struct {
		name          string
		before, after func(c *testCluster, owner, observer *host)
		known         bool
	}{
		{name: "the observer saw the owner fail", known: true},
		{name: "the observer was cut off from the owner", before: (*testCluster).blockPair},
		{name: "the observer has restarted", after: func(_ *testCluster, _, observer *host) {
			observer.proc.kill(false)
			observer.start()
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			withGrownCluster(t, 3, 0, func(c *testCluster) {
				owner, observer := c.hosts[0], c.hosts[1]
				c.awaitCurrentFormat()
				for _, h := range c.hosts[1:] {
					must.Do(c.t, c.leader().proc.member.Agent().Drain(c.t.Context(), h.name(), true, "test"))
				}
				c.servedBy(settleBound, owner)
				if tc.before != nil {
					tc.before(c, owner, observer)
				}
				c.run(5 * time.Second)
				owner.proc.kill(true)
				began := time.Now()
				c.run(5 * time.Second)
				if tc.after != nil {
					tc.after(c, owner, observer)
				}
				c.run(5 * time.Second)
				s := observer.status()
				v := &s.VIPs[0]
				switch {
				case !s.IsDown(v):
					c.fail("the status of the group = %+v, want it down", v)
				case tc.known && v.DownSince.Sub(began).Abs() > 2*renew:
					c.fail("DownSince = %v, want about %v", v.DownSince, began)
				case !tc.known && !v.DownSince.IsZero():
					c.fail("DownSince = %v for an outage that began at %v, want no time", v.DownSince, began)
				}
			})
		})
	}
}
