package sim

import (
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// This file tests where groups go when a before_active hook meets the real health checks.

// runWithBeforeActive calls test with a cluster in which n1 serves web, which has a before_active
// hook. If withPartner is set, the group db has no hooks and must be together with web.
func runWithBeforeActive(t *testing.T, withPartner bool, test func(*checkedCluster)) {
	env := checkedEnv(3)
	env.Hooks = &HookEnv{}
	if withPartner {
		db := env.Document.Groups[0]
		db.Name = "db"
		db.Addresses = makeGroup("db", 0, 1).Addresses
		db.Checks = nil
		db.Together = []string{"web"}
		env.Document.Groups = append(env.Document.Groups, db)
	}
	argv := serviceParts[:1]
	env.Document.Groups[0].Hooks = fsm.Hooks{BeforeActive: argv, Backup: argv, Timeout: time.Minute}
	runChecked(t, env, 1, test)
}

// onBeforeActive lets start decide the behavior of each before_active hook. All other hooks succeed
// at once.
func (c *checkedCluster) onBeforeActive(start func(*host) hookBehavior) {
	c.services.behave = func(h *host, run core.RunHook) hookBehavior {
		if run.Hook != core.HookBeforeActive {
			return hookBehavior{}
		}
		return start(h)
	}
}

// reasonsDuring returns the reasons of the changes of a group's owner during f.
func (c *checkedCluster) reasonsDuring(group string, f func()) (reasons []fsm.Reason) {
	observer := c.hosts[len(c.hosts)-1]
	before := c.state(observer).Index
	f()
	for _, e := range c.state(observer).Events {
		if e.Index > before && e.Kind == fsm.EventOwnerChanged && e.Group == group {
			reasons = append(reasons, e.Reason)
		}
	}
	return reasons
}

// A hook that restarts the service makes an ordinary health check fail. That must move no group,
// neither during the hook nor before the health check has noticed the recovery.
func TestRestartByBeforeActiveMovesNothing(t *testing.T) {
	const restartTime = 5 * time.Second
	for _, hookTime := range []time.Duration{restartTime - time.Second, restartTime, 2 * restartTime} {
		runWithBeforeActive(t, true, func(c *checkedCluster) {
			c.onBeforeActive(func(h *host) hookBehavior {
				c.set("gateway", failsFast, h)
				c.after(restartTime, func() { c.set("gateway", nil, h) })
				return hookBehavior{took: hookTime}
			})
			c.move("web", c.hosts[1])
			c.run(time.Second)
			c.wantNoMove("after a move with a hook that takes "+hookTime.String(), func() { c.run(15 * time.Second) })
			c.wantOwner("at the end", c.hosts[1])
		})
	}
}

func TestFailingBeforeActiveDoesNotMovePartner(t *testing.T) {
	tier.Long(t)
	runWithBeforeActive(t, true, func(c *checkedCluster) {
		c.onBeforeActive(func(*host) hookBehavior { return hookBehavior{took: time.Second, result: hookFails} })
		c.move("web", c.hosts[1])
		c.run(4 * time.Second) // each node tries once
		if got := c.reasonsDuring("db", func() { c.run(time.Minute) }); len(got) > 0 {
			c.fail("while the hook of web fails everywhere, db moved for the reasons %v; want no move", got)
		}
		c.onBeforeActive(func(*host) hookBehavior { return hookBehavior{} })
		c.run(time.Minute)
		if all := c.assignments(); all["db"].Owner != c.owner().node.ID {
			c.fail("after the hook has succeeded, the assignments are %v; want db together with web", all)
		}
	})
}

// Nodes on which the hook keeps failing must try ever more rarely to take the group from an owner
// that still serves it.
func TestFailingBeforeActiveRarelyInterruptsFailingOwner(t *testing.T) {
	tier.Long(t)
	runWithBeforeActive(t, false, func(c *checkedCluster) {
		n1 := c.hosts[0]
		c.onBeforeActive(func(h *host) hookBehavior {
			if h == n1 {
				return hookBehavior{took: time.Second}
			}
			return hookBehavior{took: 2 * time.Second, result: hookFails}
		})
		c.set("gateway", failsFast, n1)
		// The backoffs of 1 and 2 minutes allow three rounds, each via n2 and n3 back to n1.
		if got := c.reasonsDuring("web", func() { c.run(5 * time.Minute) }); len(got) > 9 {
			c.fail("in 5 minutes the group moved for the reasons %v, want at most 9 moves", got)
		}
		c.wantOwner("at the end", n1)
	})
}

// A failing health check must not hide from the leader that the hook has failed too.
func TestBeforeActiveAndHealthCheckFailEverywhere(t *testing.T) {
	runWithBeforeActive(t, false, func(c *checkedCluster) {
		starts := map[*host]int{}
		c.onBeforeActive(func(h *host) hookBehavior {
			starts[h]++
			return hookBehavior{took: 100 * time.Millisecond, result: hookFails}
		})
		c.set("gateway", failsFast, c.hosts...)
		c.run(5 * time.Second)
		c.move("web", c.hosts[1])
		c.run(lockstep)
		reasons := c.reasonsDuring("web", func() { c.run(4 * time.Second) })
		for _, h := range c.hosts {
			if starts[h] != 1 {
				c.fail("within the first backoff n%d ran the hook %d times, want once", h.i+1, starts[h])
			}
		}
		if last := reasons[len(reasons)-1]; last != fsm.ReasonStartFailed {
			c.fail("the group last moved for the reason %s, want %s", last, fsm.ReasonStartFailed)
		}
	})
}
