package sim

import (
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
)

// replace has the leader put other groups in the document's place.
func (c *cluster) replace(groups ...fsm.Group) {
	c.t.Helper()
	doc := c.state(c.leader()).Document
	doc.Groups = groups
	if !c.submitCommand(fsm.Command{Replace: &fsm.Replace{Seen: doc.Revision, Document: doc}}) {
		c.fail("nobody leads")
	}
}

// holdsExactly fails unless the host holds these addresses and nothing of any other.
func (c *cluster) holdsExactly(h *host, addrs ...int) {
	c.t.Helper()
	var want [maxAddrs]bool
	for _, a := range addrs {
		want[a] = true
	}
	for a := range Addresses {
		if h.holds(a) != want[a] || !want[a] && (h.hasAddress(a) || h.fence[a].set) {
			c.fail("n%d holds %s: %v, want %v; there: %v, fence %+v",
				h.i+1, Addresses[a].Addr(), h.holds(a), want[a], h.hasAddress(a), h.fence[a])
		}
	}
}

// TestUnchangedVIPHasNoOutage adds and removes other VIPs of a group, including a whole virtual
// router. The VIP that stays must be served without interruption, and no hooks may run.
func TestUnchangedVIPHasNoOutage(t *testing.T) {
	t.Parallel()
	seeds(t, some(40), 3, func(c *cluster) {
		h := c.owner()
		if c.chance(0.5) {
			_, h = c.movedOff()
		}
		added := h.addCount
		told := h.hooks.last["web"]
		for _, addrs := range [][]int{{0, 1}, {0, 1, 3}, {0, 3}, {3, 0}, {0, 1}, {0, 1, 2}, {0}, {0, 2}, {0}} {
			c.Run(c.jitter(0, testRenew))
			c.replace(makeGroup("web", 51, addrs...))
			c.Run(3 * time.Second)
			if len(c.monitor.outages) > 0 || h.hooks.last["web"] != told {
				c.fail("with %v: outages of the address that stays %v, hooks told %q",
					addrs, c.monitor.outages, h.hooks.last["web"])
			}
			c.holdsExactly(h, addrs...)
		}
		if got := h.addCount - added; got != 5 {
			c.fail("%d addresses came to n%d, want 5", got, h.i+1)
		}
		last := []int{0, 1, 3}
		for _, addrs := range [][]int{{0, 1}, {0, 3}, {3, 0, 1}, {0, 2}, {0}, {0, 2, 1}, last} { // each before the last one is done
			c.replace(makeGroup("web", 51, addrs...))
			c.Run(c.jitter(testRenew/2, testRenew)) // it takes some milliseconds to commit each
		}
		c.Run(3 * time.Second)
		if len(c.monitor.outages) > 0 || h.hooks.last["web"] != told {
			c.fail("with changes in a row: outages of the address that stays %v, hooks told %q",
				c.monitor.outages, h.hooks.last["web"])
		}
		c.holdsExactly(h, last...)
	})
}

// TestTakeoverAfterAddingVIPs checks that a new owner knows that the VIPs added to its group are
// free of conflicts.
func TestTakeoverAfterAddingVIPs(t *testing.T) {
	t.Parallel()
	seeds(t, 20, 3, func(c *cluster) {
		_, h := c.movedOff()
		c.replace(makeGroup("web", 51, 0, 1))
		c.Run(time.Second)
		c.holdsExactly(h, 0, 1)
		c.monitor.outages = nil
		h.kill()
		c.Run(2 * time.Second)
		if d := c.lastOutage(); d > testLease+150*time.Millisecond {
			c.fail("outage %v", d)
		}
	})
}

// TestVIPMovesBetweenGroups moves a VIP between groups on different hosts. The other VIPs of the
// receiving group must be unaffected.
func TestVIPMovesBetweenGroups(t *testing.T) {
	t.Parallel()
	seeds(t, 40, 3, func(c *cluster) {
		lead, owner := c.movedOff()
		c.replace(makeGroup("web", 51, 0), makeGroup("db", 52, 1, 3))
		c.Run(time.Second)
		c.holdsExactly(lead, 1, 3)
		c.monitor.outages = nil
		c.Run(c.jitter(0, testRenew))
		c.replace(makeGroup("web", 51, 0, 3), makeGroup("db", 52, 1))
		c.Run(time.Second)
		c.holdsExactly(lead, 1)
		c.holdsExactly(owner, 0, 3)
		if len(c.monitor.outages) > 0 {
			c.fail("outages %v", c.monitor.outages)
		}
	})
}

// TestDocuments is like TestChaos with frequent changes of the cluster configuration, most of which
// keep some of a group's VIPs in place.
func TestDocuments(t *testing.T) {
	manyRuns(t, (numSeeds()+3)/4, func(seed uint64, story bool) *Chaos {
		env := chaosEnv(seed)
		env.Weights.Document = 16
		env.Weights.Member = min(env.Weights.Member, 2)
		return runChaos(env, seed, story)
	})
}
