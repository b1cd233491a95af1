package sim

import (
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
)

func keepOnFailover(g *fsm.Group) {
	g.KeepFor = 10 * time.Minute
	g.KeepOnFailover = 5 * time.Second
}

// timeUntilClosed runs the cluster until h no longer serves the VIP, but for at most two leases.
func (c *cluster) timeUntilClosed(h *host) time.Duration {
	start := c.now
	for h.holds(0) && c.now-start < 2*h.lease {
		c.Run(time.Millisecond)
	}
	return c.now - start
}

// startsRelaying reports whether h begins to relay its connections within a lease.
func (c *cluster) startsRelaying(h *host) bool {
	for end := c.now + h.lease; c.now < end && !h.relaying[0]; {
		c.Run(time.Millisecond)
	}
	return h.relaying[0]
}

// overlapAfterPause pauses the owner with its clock until it has been replaced, and returns for how
// long it then serves the VIP although the voters can reply. The Raft log does not reach it. The
// pause begins after delay.
func overlapAfterPause(t *testing.T, lease, delay, pause time.Duration, configure func(*fsm.Group)) time.Duration {
	t.Helper()
	c := newRankedCluster(t, lease, configure)
	c.Run(delay)
	h := c.owner()
	h.pauseMachine()
	c.isolate(h.i)
	c.Run(pause)
	c.healNetwork()
	c.blockStreams(c.leader().i, h.i)
	h.resumeMachine()
	if !h.holds(0) {
		c.fail("n2 does not serve the VIP when it resumes, want its lease to seem valid")
	}
	return c.timeUntilClosed(h)
}

// TestStoppedClockEndsAtFirstReply checks that an owner that was paused together with its clock
// stops serving as soon as a voter replies, even if the Raft log reaches it later. It must do so
// with keep_connections_on_failover too, which the manual recommends for virtual machines.
func TestStoppedClockEndsAtFirstReply(t *testing.T) {
	t.Parallel()
	const (
		lease = 4 * time.Second
		pause = 6 * time.Second
	)
	for name, configure := range map[string]func(*fsm.Group){
		"default":                      nil,
		"keep_connections_on_failover": keepOnFailover,
	} {
		t.Run(name, func(t *testing.T) {
			if took := overlapAfterPause(t, lease, 0, pause, configure); took > lease/8 {
				t.Errorf("two hosts served the VIP for %v although the voters replied, want at most %v", took, lease/8)
			}
		})
	}
}

// TestStoppedClockEndsAtAnyPhase checks that keep_connections_on_failover does not prolong the time
// with two owners, whenever the next regular renewals of the owner and of its peers are due. The
// pause is so long that the peers have stopped retransmitting.
func TestStoppedClockEndsAtAnyPhase(t *testing.T) {
	t.Parallel()
	const (
		lease = 4 * time.Second
		renew = lease / 4
		// The voters' extra renewals are rate limited.
		margin = renew / 12
	)
	for delay := time.Duration(0); delay < renew; delay += renew / 4 {
		for pause := 3 * lease; pause < 3*lease+renew; pause += renew / 3 {
			plain := overlapAfterPause(t, lease, delay, pause, nil)
			keeping := overlapAfterPause(t, lease, delay, pause, keepOnFailover)
			if plain > renew+margin || keeping > plain+margin {
				t.Errorf("pause of %v after %v: two hosts served the VIP for %v, and for %v with "+
					"keep_connections_on_failover; want at most %v, and at most %v more",
					pause, delay, plain, keeping, renew+margin, margin)
			}
		}
	}
}

// TestStoppedClockKeepsConnections checks that closing early does not cost the connections that
// keep_connections_on_failover preserves. The renewals that were queued during the pause are enough
// to close the fence.
func TestStoppedClockKeepsConnections(t *testing.T) {
	t.Parallel()
	const lease = 4 * time.Second
	c := newRankedCluster(t, lease, keepOnFailover)
	h := c.owner()
	h.pauseMachine()
	c.blockStreams(c.leader().i, h.i)
	c.Run(6 * time.Second)
	h.resumeMachine()
	if took := c.timeUntilClosed(h); took > 10*time.Millisecond {
		c.fail("two hosts served the VIP for %v, want at most 10ms", took)
	}
	c.healNetwork()
	if !c.startsRelaying(h) {
		c.fail("n2 has reset its connections, want it to resume them through the new owner")
	}
}

// TestShortStoppedClockShortensLease pauses the owner's clock for half a lease, after which its
// datagrams are lost. The fence must close before the voters admit the next owner.
func TestShortStoppedClockShortensLease(t *testing.T) {
	t.Parallel()
	const lease = 4 * time.Second
	c := newRankedCluster(t, lease, nil)
	h := c.owner()
	h.pauseMachine()
	for _, o := range c.hosts {
		c.block(h.i, o.i)
		c.blockStreams(h.i, o.i)
	}
	c.Run(lease / 2)
	h.resumeMachine()
	// Unnoticed, the pause would leave the fence open for at least three quarters of a lease.
	if took := c.timeUntilClosed(h); took > lease*6/10 {
		c.fail("n2 served the VIP for %v after a pause of half a lease, want about half a lease at most", took)
	}
}

// TestShortStoppedClockCostsNothing checks that a pause that the lease outlasts causes no outage
// afterwards, and no failover.
func TestShortStoppedClockCostsNothing(t *testing.T) {
	t.Parallel()
	const lease = 4 * time.Second
	c := newRankedCluster(t, lease, nil)
	h := c.owner()
	c.monitor.outages = nil
	for range 10 {
		h.pauseMachine()
		c.Run(lease / 2)
		h.resumeMachine()
		c.Run(lease + c.jitter(0, lease))
	}
	if c.owner() != h || len(c.monitor.outages) > 0 {
		c.fail("after ten short pauses of n2: owner = n%d, outages = %v; want n2 and none", c.owner().i+1, c.monitor.outages)
	}
}

// TestJumpOfOnePeerCostsNothing advances the clock of one peer at a time, as a suspend does.
func TestJumpOfOnePeerCostsNothing(t *testing.T) {
	t.Parallel()
	c := newRankedCluster(t, testLease, keepOnFailover)
	h := c.owner()
	c.monitor.outages = nil
	for _, peer := range []*host{c.hosts[2], c.hosts[0], c.hosts[2]} {
		peer.clockOffset += 2 * time.Second
		c.Run(4 * testLease)
	}
	if c.owner() != h || len(c.monitor.outages) > 0 {
		c.fail("after clock jumps of single peers: owner = n%d, outages = %v; want n2 and none",
			c.owner().i+1, c.monitor.outages)
	}
}

// TestStaleReplyWithoutJumpKeepsServing moves a group with keep_connections while the Raft log does
// not reach its owner. The owner must serve on despite the stale replies, and keep its connections.
func TestStaleReplyWithoutJumpKeepsServing(t *testing.T) {
	t.Parallel()
	const lease = 4 * time.Second
	c := newRankedCluster(t, lease, keepOnFailover)
	h := c.owner()
	c.net.quality = NetQuality{Dup: 0.2, Late: 0.3, Latest: lease / 2}
	c.hosts[2].restart(time.Millisecond)
	c.Run(5 * lease)
	c.net.quality = NetQuality{}
	c.Run(lease / 2)
	c.blockStreams(c.leader().i, h.i)
	c.move("web", c.hosts[2])
	c.Run(lease * 3 / 8)
	if !h.holds(0) {
		c.fail("n2 closed its fence at a stale reply, want it to wait for the name of the next owner")
	}
	c.healNetwork()
	if !c.startsRelaying(h) {
		c.fail("n2 has reset its connections in a planned move, want it to keep them")
	}
}
