package bubble

import (
	"crypto/ed25519"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/token"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// reloadWitness reloads the running ones of the hosts, whose files name c.witness.
func (c *testCluster) reloadWitness(hosts ...*host) {
	for _, h := range hosts {
		if h.up() {
			c.checker.tracef("%s reloads with %s", h.name(), c.witness.name)
			go h.proc.member.SetWitness(c.witness.token)
		}
	}
}

// replaceWitnessCarelessly puts a new witness into both files, whatever the state of the cluster. Each
// host is reloaded at some time, and the old witness may be switched off before that.
func (c *testCluster) replaceWitnessCarelessly() {
	old := c.witness
	c.witness = c.startWitness()
	for _, h := range c.hosts {
		c.later(c.jitter(0, 10*lease), func() { c.reloadWitness(h) })
	}
	if c.chance(0.5) {
		c.later(c.jitter(0, 10*lease), old.kill)
	}
}

// witnessMembers returns the witnesses in the host's list of nodes.
func (h *host) witnessMembers() []fsm.Node {
	nodes := fsm.SortedByName(h.proc.member.Raft().State().Nodes)
	return slices.DeleteFunc(nodes, func(n fsm.Node) bool { return n.Role != fsm.Witness })
}

// awaitWitness waits until c.witness is the only witness, and both hosts of a pair count on its vote.
func (c *testCluster) awaitWitness() {
	c.t.Helper()
	// No node can join for a minute after a key rotation that was interrupted.
	const bound = rejoinBound + time.Minute
	for _, h := range c.hosts {
		c.await(fmt.Sprintf("%s to count on %s alone", h.name(), c.witness.name), bound, func() bool {
			c.run(50 * time.Millisecond)
			s := h.status()
			members := h.witnessMembers()
			isOnlyWitness := len(members) == 1 && members[0].Address == c.witness.at
			isWaitOver := diagnose.WaitReason(s) == "" && diagnose.WitnessSwitchReason(s) == ""
			return isOnlyWitness && isWaitOver && diagnose.FaultTolerance(s.AllVoters()) == 1
		})
	}
}

// wantNoOutage fails the test if the VIP is down at some time within d.
func (c *testCluster) wantNoOutage(during string, d time.Duration) {
	c.t.Helper()
	if gap := c.gap(d); gap > 5*time.Millisecond {
		c.fail("%s, the VIP was down for %v, want it up throughout", during, gap)
	}
}

// formPair forms the cluster, and returns its hosts in random order once the witness confirms leases.
func (c *testCluster) formPair() (first, second *host) {
	c.t.Helper()
	c.form()
	c.awaitWitness()
	first = c.hosts[c.rng.IntN(2)]
	return first, c.otherHost(first)
}

// TestReplaceWitness follows docs/witness.md. The VIP must stay up, and the new witness must then be
// able to take part in a failover.
func TestReplaceWitness(t *testing.T) {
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
	} {
		t.Run(name, func(t *testing.T) {
			forEachPair(t, func(c *testCluster, old *sharedWitness) {
				first, second := c.formPair()
				replace(c, old)
				c.reloadWitness(first)
				c.wantNoOutage("after the first reload", c.jitter(time.Millisecond, 20*time.Second))
				c.reloadWitness(second)
				c.wantNoOutage("after the second reload", 20*time.Second)
				c.awaitWitness()
				for _, h := range c.hosts {
					h.wantVerdict(finding.OK)
				}
				c.loseOwner(c.owner(), powerCut, takeoverBound)
			})
		})
	}
}

func TestNewWitnessAddressChangesNoVoter(t *testing.T) {
	forEachPair(t, func(c *testCluster, w *sharedWitness) {
		first, second := c.formPair()
		before := first.proc.member.Raft().VoterLog().Last.Voters
		w.kill()
		w.at = netip.MustParseAddrPort("10.0.0.50:7951")
		w.start()
		c.reloadWitness(first)
		c.wantNoOutage("after the first reload", c.jitter(time.Millisecond, 20*time.Second))
		c.reloadWitness(second)
		c.wantNoOutage("after the second reload", 20*time.Second)
		c.awaitWitness()
		raft := first.proc.member.Raft()
		if after, retired := raft.VoterLog().Last.Voters, raft.State().Retired; !slices.Equal(after, before) || len(retired) > 0 {
			c.fail("after the move the voters are %v and the removed nodes %v, want %v and none", after, retired, before)
		}
		c.loseOwner(c.owner(), powerCut, takeoverBound)
	})
}

// wantPendingSwitch fails the test unless h still uses the witness old, for a reason that contains want.
func (h *host) wantPendingSwitch(old *sharedWitness, want string) {
	h.c.t.Helper()
	s := h.status()
	p, _ := slicesx.Find(s.ProblemDetails, func(p nodestatus.Problem) bool {
		return p.Code == nodestatus.CodeWitnessNotSwitched
	})
	if s.Witness != old.at.String() || !strings.Contains(p.Message, want) {
		h.c.fail("%s uses the witness at %s and reports %q, want %s and a reason with %q",
			h.name(), s.Witness, p.Message, old.at, want)
	}
}

// useWrongToken replaces w.token with that of another witness at the same address.
func (w *sharedWitness) useWrongToken() {
	w.token = token.NewWitness(w.at, make([]byte, ed25519.PublicKeySize), token.NewTicket())
}

// TestUnusableWitnessCostsNothing reloads both hosts with a witness that cannot serve them. The old
// witness must keep its vote.
func TestUnusableWitnessCostsNothing(t *testing.T) {
	for name, tt := range map[string]struct {
		spoil  func(w *sharedWitness)
		reason string
	}{
		"wrong token":    {(*sharedWitness).useWrongToken, "token"},
		"off":            {(*sharedWitness).kill, "10.0.0.98:7950"},
		"read-only disk": {func(w *sharedWitness) { w.readOnly.Store(true) }, "read-only file system"},
	} {
		t.Run(name, func(t *testing.T) {
			forEachPair(t, func(c *testCluster, old *sharedWitness) {
				c.formPair()
				c.witness = c.startWitness()
				tt.spoil(c.witness)
				c.reloadWitness(c.hosts...)
				c.wantNoOutage("after the reloads", 20*time.Second)
				for _, h := range c.hosts {
					h.wantPendingSwitch(old, tt.reason)
				}
				lost := c.owner()
				c.loseOwner(lost, powerCut, takeoverBound)

				c.witness = old // the operator reverts both files
				lost.start()
				c.reloadWitness(c.hosts...)
				c.awaitWitness()
			})
		})
	}
}

// TestSwitchWaitsForOtherHost reloads a host just as the other host fails, when that host still looks alive.
func TestSwitchWaitsForOtherHost(t *testing.T) {
	forEachPair(t, func(c *testCluster, old *sharedWitness) {
		c.lease = 3 * time.Second
		c.formPair()
		owner := c.owner()
		standby := c.otherHost(owner)
		c.witness = c.startWitness()
		standby.proc.kill(true)
		c.reloadWitness(owner)
		c.wantNoOutage("after the reload", 30*time.Second)
		owner.wantPendingSwitch(old, standby.name()+" is unreachable")

		standby.start()
		c.wantNoOutage("after the other host has returned", 30*time.Second)
		c.awaitWitness()
	})
}

// TestRotationWaitsForReplacement checks that no key rotation leaves the new witness with outdated keys,
// whether a host has yet to switch to it, or has switched alone.
func TestRotationWaitsForReplacement(t *testing.T) {
	forEachPair(t, func(c *testCluster, _ *sharedWitness) {
		first, second := c.formPair()
		c.witness = c.startWitness()
		c.reloadWitness(first)
		for _, delay := range []time.Duration{time.Millisecond, 5 * time.Second} {
			c.run(delay)
			_, err := second.proc.member.RotateKey(c.t.Context())
			if want := "the witness is being replaced"; err == nil || !strings.Contains(err.Error(), want) {
				c.fail("RotateKey() %v after the first reload = %v, want an error with %q", delay, err, want)
			}
		}
		c.reloadWitness(second)
		c.awaitWitness()
		if _, err := second.proc.member.RotateKey(c.t.Context()); err != nil {
			c.fail("RotateKey() after the replacement = %v, want nil", err)
		}
	})
}

// TestReplacementKeepsDedicatedWitness checks that the leader removes only the shared witness.
func TestReplacementKeepsDedicatedWitness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newHostsWithWitness(t, 4, 1)
		dedicated := c.hosts[3]
		dedicated.role = fsm.Witness
		c.form()
		c.run(voteBound)
		c.witness = c.startWitness()
		c.reloadWitness(c.hosts...)
		c.wantNoOutage("after the reloads", voteBound)
		got := slicesx.Map(c.leader().witnessMembers(), func(n fsm.Node) netip.AddrPort { return n.Address })
		if want := []netip.AddrPort{dedicated.addr, c.witness.at}; !slices.Equal(got, want) {
			c.fail("the witnesses are at %v, want %v", got, want)
		}
		c.killAll()
	})
}

// TestReplaceWitnessWithRestarts restarts the hosts instead of reloading them, with the leader
// and with the follower as the first host.
func TestReplaceWitnessWithRestarts(t *testing.T) {
	for _, address := range []string{"10.0.0.99:7950", "10.0.0.98:7950"} {
		for _, leaderFirst := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/leader first=%t", address, leaderFirst), func(t *testing.T) {
				if !leaderFirst {
					tier.Long(t)
				}
				forEachPair(t, func(c *testCluster, w *sharedWitness) {
					c.form()
					c.awaitThreeVoters()
					order := []*host{c.leader(), c.otherHost(c.leader())}
					if !leaderFirst {
						slices.Reverse(order)
					}
					replaceWithRestarts(c, w, netip.MustParseAddrPort(address), order)
				})
			})
		}
	}
}

func replaceWithRestarts(c *testCluster, w *sharedWitness, address netip.AddrPort, order []*host) {
	hasMoved := address != w.at
	w.kill()
	w.at = address
	w.dir += "-new"
	w.start()
	for _, h := range order {
		h.stopAndWait()
		h.start()
		if hasMoved && h == order[1] {
			c.run(c.jitter(2*time.Second, 20*time.Second))
		}
		h.statusWait(func() {})
	}
	if s := order[1].status(); diagnose.FaultTolerance(s.AllVoters()) != 1 {
		c.fail("after the last wait, the members are %+v, want them to tolerate a failure", s.Members)
	}
}
