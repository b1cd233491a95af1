package bubble

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

const (
	// reloadsPerRun is the number of steps in a run of TestWitnessReloads.
	reloadsPerRun = 10
	// reloadedWitnesses is the number of witnesses among which the reloads choose.
	reloadedWitnesses = 3
)

// TestWitnessReloads searches for sequences of reloads that the hosts of a pair do not get over. Each
// reload has the token of any of three witnesses, so many of them undo an earlier one. Two properties
// must hold:
//
//   - Once both hosts have the token of one witness, the cluster becomes fault tolerant by itself.
//   - While both hosts run, the VIP stays up. Every third run restarts hosts, and is exempt from that.
func TestWitnessReloads(t *testing.T) {
	for s := range seedRange(numSeeds()) {
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newReloadSearch(t, s).search() })
		})
	}
}

// A reloadSearch is one run of TestWitnessReloads.
type reloadSearch struct {
	*testCluster
	hasRestarts bool
	previous    *sharedWitness // the witness that was in the files before c.witness
}

func newReloadSearch(t *testing.T, s uint64) *reloadSearch {
	c, first := newPair(t, s)
	c.verbose = true
	for len(c.witnesses) < reloadedWitnesses {
		c.startWitness()
	}
	if s%2 == 0 {
		c.lease = 3 * time.Second
		c.randomizeDisks()
	}
	return &reloadSearch{testCluster: c, hasRestarts: s%3 == 2, previous: first}
}

func (c *reloadSearch) search() {
	c.formPair()
	for range reloadsPerRun {
		c.step()
		c.pause()
	}
	c.reloadBoth(c.anyWitness())
	c.awaitTolerance()
	c.loseOwner(c.owner(), powerCut, takeoverBound+2*c.lease)
	c.killAll()
}

// step does one thing that an operator or the cluster may do during a replacement.
func (c *reloadSearch) step() {
	h := c.hosts[c.rng.IntN(2)]
	switch n := c.rng.IntN(10); {
	case n < 2:
		c.reloadBoth(c.anyWitness())
	case n < 4:
		c.reloadBoth(c.previous)
	case n < 6:
		c.undoAsWaitEnds()
	case n < 7:
		c.checker.tracef("%s campaigns", h.name())
		c.campaign(h)
	case n < 9 && c.hasRestarts:
		c.restart(h, c.anyWitness())
	default:
		c.reload(h, c.anyWitness())
	}
}

func (c *reloadSearch) anyWitness() *sharedWitness { return c.witnesses[c.rng.IntN(len(c.witnesses))] }

func (c *reloadSearch) reload(h *host, w *sharedWitness) {
	c.checker.tracef("%s reloads with %s", h.name(), w.name)
	h.witness = w
	go h.proc.member.SetWitness(w.token)
}

// reloadBoth reloads the hosts in random order, and usually at nearly the same time.
func (c *reloadSearch) reloadBoth(w *sharedWitness) {
	if w != c.witness {
		c.previous = c.witness
		c.witness = w
	}
	first := c.hosts[c.rng.IntN(2)]
	c.reload(first, w)
	c.watch(c.jitter(time.Millisecond, time.Duration(c.oneOf(0.1, 0.1, 5)*float64(time.Second))))
	c.reload(c.otherHost(first), w)
}

// undoAsWaitEnds replaces the witness while the leader must wait to change the voters, and undoes that
// shortly before the wait ends. The leader then still takes the abandoned witness to be alive.
func (c *reloadSearch) undoAsWaitEnds() {
	c.campaign(c.hosts[c.rng.IntN(2)])
	end := c.checker.now() + c.voterChangeInterval()
	others := slices.DeleteFunc(slices.Clone(c.witnesses), func(w *sharedWitness) bool { return w == c.witness })
	c.reloadBoth(others[c.rng.IntN(len(others))])
	c.watch(end - c.checker.now() - c.jitter(0, c.voterChangeInterval()/3))
	c.reloadBoth(c.previous)
}

// restart starts h again with the token of w, after a stop or a power cut.
func (c *reloadSearch) restart(h *host, w *sharedWitness) {
	if c.chance(0.5) {
		h.stopAndWait()
	} else {
		h.proc.kill(true)
	}
	c.pause()
	c.checker.tracef("%s has the token of %s", h.name(), w.name)
	h.witness = w
	h.start()
}

// pause lets a random time pass, in which the cluster can make from none to two changes of its voters.
func (c *reloadSearch) pause() {
	longest := float64(c.voterChangeInterval()) * c.oneOf(0.1, 1, 1, 2)
	c.watch(c.jitter(time.Millisecond, time.Duration(longest)))
}

// watch advances time by d. Unless the run has restarts, the VIP must be up throughout.
func (c *reloadSearch) watch(d time.Duration) {
	if c.hasRestarts {
		c.run(d)
	} else {
		c.wantNoOutage("with both hosts running", d)
	}
	c.wantHostMajority()
}

// wantHostMajority fails the test if a running host of a pair counts on more than one witness.
func (c *testCluster) wantHostMajority() {
	c.t.Helper()
	for _, h := range c.hosts {
		if voters := h.proc.member.Raft().VoterLog().Last.Voters; h.up() && len(voters) > 3 {
			c.fail("%s counts %d voters, want the two hosts and at most one witness", h.name(), len(voters))
		}
	}
}

// awaitTolerance waits until both hosts count on c.witness alone, and checks that the VIP then stays up.
func (c *reloadSearch) awaitTolerance() {
	c.watch(3 * c.voterChangeInterval())
	c.awaitWitness()
	c.settle(settleBound)
	c.wantNoOutage("after the replacement", c.voterChangeInterval())
}
