package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/tier"
)

// An ordinary health check that passes only on a database's primary, as after an import from
// keepalived, must move the group as soon as the old primary has failed it twice.
func TestGroupFollowsRoleScript(t *testing.T) {
	t.Parallel()
	for seed := range uint64(tier.Size(2, 24)) {
		env := checkedEnv(3)
		check := &env.Document.Checks[0]
		check.Timeout = check.Interval
		check.Rise = 1
		check.Fall = 1
		check.Weight = []int{0, 30, -30}[seed%3]
		runChecked(t, env, seed, func(c *checkedCluster) {
			c.set("gateway", failsFast, c.hosts[1:]...)
			for _, primary := range []*host{c.hosts[1], c.hosts[0], c.hosts[2]} {
				c.run(check.DetectionTime() + 3*time.Second + c.randomDuration(time.Second))
				c.set("gateway", failsFast, c.hosts...)
				c.set("gateway", nil, primary)
				c.awaitMove(2*check.Interval + 100*time.Millisecond)
				c.run(time.Second)
				c.wantOwner("after the switchover", primary)
			}
		})
	}
}

// outageDisturbances are events at the start of a shared outage that could make the owner look
// healthy for longer than it is. Each runs when the health check has begun to fail on all hosts.
var outageDisturbances = []struct {
	name      string
	configure func(*Env)
	disturb   func(*checkedCluster)
}{
	{name: "owner changes", disturb: func(c *checkedCluster) {
		c.run(c.randomDuration(5 * time.Second))
		c.move("web", c.hosts[2])
	}},
	{name: "owner is paused", disturb: func(c *checkedCluster) { c.pauseFor(c.hosts[0], 5*time.Second) }},
	{name: "standby is paused", disturb: func(c *checkedCluster) {
		c.run(c.randomDuration(time.Second))
		c.pauseFor(c.hosts[1], 8*time.Second)
	}},
	{name: "standby is cut from the owner", disturb: func(c *checkedCluster) {
		c.hideOwnerFromN2()
		c.run(c.randomDuration(5 * time.Second))
		c.healNetwork()
	}},
	{name: "owner's reports are lost", disturb: func(c *checkedCluster) {
		c.net.loss[0][1] = 0.7
		c.run(5 * time.Second)
		c.healNetwork()
	}},
	{
		name:      "a faster health check fails too",
		configure: func(e *Env) { addSecondCheck(e).Interval = 500 * time.Millisecond },
		disturb: func(c *checkedCluster) {
			c.set("disk", failsFast, c.hosts...)
			c.run(10 * time.Second)
			c.set("disk", nil, c.hosts...)
		},
	},
}

// pauseFor freezes the process of h for a random time up to limit.
func (c *checkedCluster) pauseFor(h *host, limit time.Duration) {
	h.freeze()
	c.run(c.randomDuration(limit))
	h.thaw()
}

// wantNoMoveAtRecovery lets a shared outage last for a while, and ends it. The owner's runs hang and
// the others' fail at once, so that the owner is the last to notice.
func (c *checkedCluster) wantNoMoveAtRecovery(when string) {
	c.t.Helper()
	check := c.env.Document.Checks[0]
	c.run(2*check.DetectionTime() + 3*time.Second + c.randomDuration(time.Second))
	c.wantNoMove(when, func() {
		c.set("gateway", timesOut, c.owner())
		c.run(check.Timeout + c.randomDuration(check.Timeout))
		c.set("gateway", nil, c.hosts...)
		c.run(3*check.Timeout + 4*time.Second)
	})
}

func TestSharedOutageAfterDisturbance(t *testing.T) {
	t.Parallel()
	for i, tc := range outageDisturbances {
		t.Run(tc.name, func(t *testing.T) {
			for n := range tier.Size(1, 18) {
				seed := uint64(n + i)
				env := checkedEnv(3)
				check := &env.Document.Checks[0]
				check.Rise = 1
				check.Fall = 1 + int(seed%3)
				check.Weight = []int{0, -30}[seed/3%2]
				when := fmt.Sprintf("end of the outage, fall %d, weight %d", check.Fall, check.Weight)
				if tc.configure != nil {
					tc.configure(&env)
				}
				runChecked(t, env, seed, func(c *checkedCluster) {
					c.set("gateway", failsFast, c.hosts...)
					c.set("gateway", timesOut, c.hosts[0])
					tc.disturb(c)
					c.wantNoMoveAtRecovery(when)
				})
			}
		})
	}
}

// A slow run that began before a shared outage still passes. With fall: 1 and a long timeout, the
// owner then looks healthy for longer than the detection time.
func TestSharedOutageAfterSlowPass(t *testing.T) {
	t.Parallel()
	for seed := range uint64(tier.Size(3, 24)) {
		env := checkedEnv(3)
		check := &env.Document.Checks[0]
		check.Timeout = 5 * time.Second
		check.Rise = 1
		check.Fall = 1
		runChecked(t, env, seed, func(c *checkedCluster) {
			c.set("gateway", passesAfter(4900*time.Millisecond), c.hosts[0])
			c.run(check.Interval)
			c.set("gateway", failsFast, c.hosts...)
			c.set("gateway", timesOut, c.hosts[0])
			c.wantNoMoveAtRecovery("end of the outage")
		})
	}
}
