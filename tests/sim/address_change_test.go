package sim

import (
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
)

// replaceGroups makes the leader replace the groups of the cluster configuration.
func (c *cluster) replaceGroups(groups ...fsm.Group) {
	c.t.Helper()
	doc := c.state(c.leader()).Document
	doc.Groups = groups
	if !c.submitCommand(fsm.Command{Replace: &fsm.Replace{Seen: doc.Revision, Document: doc}}) {
		c.fail("cannot replace the groups: there is no leader")
	}
}

// wantHoldsExactly fails the test unless h holds the given VIPs, and has neither an address nor a
// fence entry for any other.
func (c *cluster) wantHoldsExactly(h *host, addrs ...int) {
	c.t.Helper()
	var want [maxAddrs]bool
	for _, a := range addrs {
		want[a] = true
	}
	for a := range Addresses {
		if h.holds(a) != want[a] || !want[a] && (h.hasAddress(a) || h.fence[a].set) {
			c.fail("n%d holds %s = %v, want %v (address configured: %v, fence entry: %+v; want neither unless it is held)",
				h.i+1, Addresses[a].Addr(), h.holds(a), want[a], h.hasAddress(a), h.fence[a])
		}
	}
}

// TestUnchangedVIPHasNoOutage adds and removes other VIPs of a group, including a whole virtual
// router. The VIP that stays must be served without interruption, and no hooks may run.
func TestUnchangedVIPHasNoOutage(t *testing.T) {
	t.Parallel()
	forEachSeed(t, scaledRuns(40), 3, func(c *cluster) {
		h := c.owner()
		if c.chance(0.5) {
			_, h = c.moveOffLeader()
		}
		added := h.addCount
		hookState := h.hooks.last["web"]
		for _, addrs := range [][]int{{0, 1}, {0, 1, 3}, {0, 3}, {3, 0}, {0, 1}, {0, 1, 2}, {0}, {0, 2}, {0}} {
			c.Run(c.jitter(0, testRenew))
			c.replaceGroups(makeGroup("web", 51, addrs...))
			c.Run(3 * time.Second)
			if len(c.monitor.outages) > 0 || h.hooks.last["web"] != hookState {
				c.fail("after changing the VIPs to %v: outages of the unchanged VIP = %v, hook state = %q; want none and %q",
					addrs, c.monitor.outages, h.hooks.last["web"], hookState)
			}
			c.wantHoldsExactly(h, addrs...)
		}
		if got := h.addCount - added; got != 5 {
			c.fail("the configuration changes added %d addresses to n%d, want 5", got, h.i+1)
		}
		last := []int{0, 1, 3}
		// Make each change before the previous one has taken full effect.
		for _, addrs := range [][]int{{0, 1}, {0, 3}, {3, 0, 1}, {0, 2}, {0}, {0, 2, 1}, last} {
			c.replaceGroups(makeGroup("web", 51, addrs...))
			c.Run(c.jitter(testRenew/2, testRenew)) // each commit takes a few milliseconds
		}
		c.Run(3 * time.Second)
		if len(c.monitor.outages) > 0 || h.hooks.last["web"] != hookState {
			c.fail("after rapid VIP changes: outages of the unchanged VIP = %v, hook state = %q; want none and %q",
				c.monitor.outages, h.hooks.last["web"], hookState)
		}
		c.wantHoldsExactly(h, last...)
	})
}

// TestTakeoverAfterAddingVIPs checks that a new owner knows that the VIPs added to its group are
// free of conflicts.
func TestTakeoverAfterAddingVIPs(t *testing.T) {
	t.Parallel()
	forEachSeed(t, 20, 3, func(c *cluster) {
		_, h := c.moveOffLeader()
		c.replaceGroups(makeGroup("web", 51, 0, 1))
		c.Run(time.Second)
		c.wantHoldsExactly(h, 0, 1)
		c.monitor.outages = nil
		h.kill()
		c.Run(2 * time.Second)
		if d, limit := c.lastOutage(), testLease+150*time.Millisecond; d > limit {
			c.fail("outage after killing the owner = %v, want at most %v", d, limit)
		}
	})
}

// TestVIPMovesBetweenGroups moves a VIP between groups on different hosts. The other VIPs of the
// receiving group must be unaffected.
func TestVIPMovesBetweenGroups(t *testing.T) {
	t.Parallel()
	forEachSeed(t, 40, 3, func(c *cluster) {
		lead, owner := c.moveOffLeader()
		c.replaceGroups(makeGroup("web", 51, 0), makeGroup("db", 52, 1, 3))
		c.Run(time.Second)
		c.wantHoldsExactly(lead, 1, 3)
		c.monitor.outages = nil
		c.Run(c.jitter(0, testRenew))
		c.replaceGroups(makeGroup("web", 51, 0, 3), makeGroup("db", 52, 1))
		c.Run(time.Second)
		c.wantHoldsExactly(lead, 1)
		c.wantHoldsExactly(owner, 0, 3)
		if len(c.monitor.outages) > 0 {
			c.fail("outages of the receiving group's other VIP = %v, want none", c.monitor.outages)
		}
	})
}

// TestDocuments is like TestChaos with frequent changes of the cluster configuration, most of which
// keep some of a group's VIPs in place.
func TestDocuments(t *testing.T) {
	manyRuns(t, (numSeeds()+3)/4, func(seed uint64, trace bool) *Chaos {
		env := chaosEnv(seed)
		env.Weights.Document = 16
		env.Weights.Member = min(env.Weights.Member, 2)
		return runChaos(env, seed, trace)
	})
}
