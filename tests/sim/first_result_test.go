package sim

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fsm"
)

// runFirstStart calls test with a new cluster in which the health check behaves as given on n1, the node
// with the highest priority, and passes at once on the others.
func runFirstStart(t *testing.T, onN1 probeBehavior, test func(*checkedCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		env := checkedEnv(3)
		env.Document.Checks[0].Timeout = time.Minute
		c := newCheckedCluster(t, env, 3)
		defer c.Close()
		c.set("gateway", onN1, c.hosts[0])
		c.startCheckers()
		test(c)
	})
}

// wantOnlyFirstAssignment fails the test unless h got the group as its first owner, and still has it.
func (c *checkedCluster) wantOnlyFirstAssignment(h *host) {
	c.t.Helper()
	c.wantOwner("after the start", h)
	if a := c.state(c.leader()).Assignments["web"]; a.Reason != fsm.ReasonFirstOwner {
		c.t.Errorf("the reason of the assignment = %v, want %v", a.Reason, fsm.ReasonFirstOwner)
	}
}

func TestFirstOwnerAwaitsSlowHealthCheck(t *testing.T) {
	t.Parallel()
	runFirstStart(t, passesAfter(2*time.Second), func(c *checkedCluster) {
		c.run(6 * time.Second)
		c.wantOnlyFirstAssignment(c.hosts[0])
	})
}

func TestWaitForFirstResultIsLimited(t *testing.T) {
	t.Parallel()
	runFirstStart(t, timesOut, func(c *checkedCluster) {
		c.run(8 * time.Second)
		c.wantOnlyFirstAssignment(c.hosts[1])
	})
}
