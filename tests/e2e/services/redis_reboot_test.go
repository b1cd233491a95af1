package services

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestRedisReboot stops quorate and then Redis on the owner, as systemd does in a reboot. The
// successor is slow, so without the stop hook it would find the old primary gone.
func TestRedisReboot(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newRedisSite(t)
	for _, h := range s.hosts {
		h.run(t, "sed -i 's/^promote() {/&\\n\\tsleep 0.5/' /usr/local/bin/redis-role")
	}
	primary := s.startCluster(t)
	s.wantHealthy(t)

	// Redis itself would wait for replicas that still seem to be connected.
	primary.redis(t, "CONFIG SET shutdown-timeout 0")
	s.handOver(t, "a reboot of the owner", primary, func() {
		primary.stopService(t, "quorate")
		primary.stopService(t, "redis")
	})
}

// TestRedisStopHook checks where the stop hook waits, and for how long. No successor appears.
func TestRedisStopHook(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const (
		hook  = "redis-role await-successor"
		limit = 3 * time.Second
	)
	s := newRedisSite(t)
	n1, n2, n3 := s.hosts[0], s.hosts[1], s.hosts[2]
	// The hook fails whenever it has waited in vain, so success means that it has not waited.
	wantNoWait := func(when string, h *host) {
		t.Helper()
		if out, err := h.Run(hook); err != nil {
			t.Errorf("%s, `%s` = %q, %v; want it to succeed at once", when, hook, out, err)
		}
	}
	// timeout measures on the host, which leaves out the time that the test needs to get there.
	wantLimitedWait := func(when string, h *host) {
		t.Helper()
		h.wantFailure(t, when, fmt.Sprintf("nice -n -10 timeout %v %s", limit.Seconds(), hook),
			"no other host has taken over")
	}

	wantNoWait("on a replica that has never synchronized", n3)
	n1.run(t, fmt.Sprintf(redisPromote, 1))
	n2.follow(t, n1)
	wantNoWait("on a connected replica", n2)
	n2.run(t, redisDemote)
	wantNoWait("on a replica that has lost its primary", n2)

	wantLimitedWait("on a primary", n1)
	n1.run(t, redisDemote)
	wantLimitedWait("on a former primary", n1)
	n1.signal(t, "redis", "STOP")
	wantLimitedWait("while Redis hangs", n1)
	n1.signal(t, "redis", "CONT")

	n2.run(t, fmt.Sprintf(redisPromote, 2))
	n1.follow(t, n2)
	wantNoWait("on a former primary that follows its successor", n1)
	n1.stopService(t, "redis")
	wantNoWait("while Redis is down", n1)
}
