package bubble

import (
	"net/netip"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestWaitNamesHostWithOldWitness reloads only one host of a pair. Both must then name the other.
func TestWaitNamesHostWithOldWitness(t *testing.T) {
	for name, replace := range map[string]func(c *testCluster, old *sharedWitness){
		"the old one runs": func(c *testCluster, _ *sharedWitness) { c.witness = c.startWitness() },
		"the old one is dead": func(c *testCluster, old *sharedWitness) {
			old.kill()
			c.witness = c.startWitness()
		},
		"reinstalled at the same address": func(_ *testCluster, w *sharedWitness) {
			w.kill()
			w.dir += "-new"
			w.start()
		},
		"moved to another address": func(_ *testCluster, w *sharedWitness) {
			w.kill()
			w.at = netip.MustParseAddrPort("10.0.0.50:7951")
			w.start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			forEachPair(t, func(c *testCluster, old *sharedWitness) {
				first, second := c.formPair()
				replace(c, old)
				c.reloadWitness(first)
				c.run(20 * time.Second)
				want := "different witnesses, and " + second.name() + " has yet to switch"
				for _, h := range c.hosts {
					if got := diagnose.TwoWitnessesReason(h.status()); !strings.Contains(got, want) {
						c.fail("TwoWitnessesReason() on %s = %q, want %q", h.name(), got, want)
					}
				}
				c.reloadWitness(second)
				c.awaitWitness()
				for _, h := range c.hosts {
					if got := diagnose.TwoWitnessesReason(h.status()); got != "" {
						c.fail("TwoWitnessesReason() on %s after both reloads = %q, want none", h.name(), got)
					}
				}
			})
		})
	}
}

// The old witness keeps its removed identity until the leader uses it again.
func TestWaitNamesHostThatHasYetToUndo(t *testing.T) {
	forEachPair(t, func(c *testCluster, old *sharedWitness) {
		c.formPair()
		c.witness = c.startWitness()
		c.reloadWitness(c.hosts...)
		c.awaitWitness()
		c.witness = old
		leader := c.leader()
		c.reloadWitness(c.otherHost(leader))
		c.run(20 * time.Second)
		want := leader.name() + " has yet to switch"
		for _, h := range c.hosts {
			if got := diagnose.TwoWitnessesReason(h.status()); !strings.Contains(got, want) {
				c.fail("TwoWitnessesReason() on %s = %q, want %q", h.name(), got, want)
			}
		}
	})
}

// Adding `witness` needs a restart of one host after the other, with a wait in between.
func TestHostWithoutWitnessIsNotBehind(t *testing.T) {
	withVoters(t, 2, func(c *testCluster) {
		c.witness = c.startWitness()
		c.hosts[0].stopAndWait()
		c.hosts[0].start()
		c.run(20 * time.Second)
		for _, h := range c.hosts {
			s := h.status()
			if other := s.Members[1-h.i]; !other.OtherWitness {
				c.fail("%s reports the other host as %+v, want OtherWitness", h.name(), other)
			}
			if got := diagnose.TwoWitnessesReason(s); got != "" {
				c.fail("TwoWitnessesReason() on %s = %q, want none", h.name(), got)
			}
		}
	})
}

// TestNewHostWithNewWitness replaces a dead host and the witness in one step, and follows the advice.
func TestNewHostWithNewWitness(t *testing.T) {
	forEachPair(t, func(c *testCluster, old *sharedWitness) {
		left, lost := c.formPair()
		lost.proc.kill(true)
		c.run(5 * time.Second)
		c.witness = c.startWitness()
		c.reloadWitness(left)
		must.Do(c.t, left.proc.member.Agent().Remove(c.t.Context(), core.Removal{Node: lost.name()}))
		must.Do(c.t, os.RemoveAll(lost.dir))
		lost.start()
		c.run(time.Minute)

		want := "set the token of the witness at " + old.at.String()
		for _, h := range c.hosts {
			s := h.status()
			found := diagnose.Findings(s)
			if len(found) == 0 || !strings.HasPrefix(found[0].Message, lost.name()+" cannot get a vote") {
				c.fail("the findings of %s = %+v, want first that %s cannot get a vote", h.name(), found, lost.name())
			}
			for _, f := range found {
				if !strings.Contains(f.Advice, want) {
					c.fail("%s advises %q for %q, want %q", h.name(), f.Advice, f.Message, want)
				}
			}
			if got := diagnose.TwoWitnessesReason(s); !strings.Contains(got, want) {
				c.fail("TwoWitnessesReason() on %s = %q, want %q", h.name(), got, want)
			}
		}
		c.witness = old
		c.reloadWitness(c.hosts...)
		c.awaitWitness()
	})
}

func TestLoserOfTwoRotationsIsToldSo(t *testing.T) {
	for _, delay := range []time.Duration{0, 500 * time.Millisecond} {
		forEachPair(t, func(c *testCluster, _ *sharedWitness) {
			c.rekeys = true
			c.formPair()
			errs := make([]error, len(c.hosts))
			var wg sync.WaitGroup
			for i, h := range c.hosts {
				wg.Go(func() {
					time.Sleep(time.Duration(i) * delay)
					_, errs[i] = h.proc.member.RotateKey(c.t.Context())
				})
			}
			wg.Wait()
			if errs[0] == nil && errs[1] == nil {
				c.fail("two rotations %v apart both succeeded, want one to be refused", delay)
			}
			for _, err := range errs {
				if want := "another key rotation is running"; err != nil && !strings.HasPrefix(err.Error(), want) {
					c.fail("RotateKey() beside another one, %v apart = %v, want an error that starts with %q", delay, err, want)
				}
			}
			if _, err := c.hosts[1].proc.member.RotateKey(c.t.Context()); err != nil {
				c.fail("RotateKey() after both have ended = %v, want nil", err)
			}
		})
	}
}
