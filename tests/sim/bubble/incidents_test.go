package bubble

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// These tests are the part of the table in tests/e2e/incidents that needs virtual time: faults that last
// for minutes, and operations with the default lease, of which every moment is sampled.

// withHealthyCluster runs f on a settled cluster of each topology.
func withHealthyCluster(t *testing.T, f func(c *testCluster)) {
	for _, topo := range topologies {
		for s := range seedRange(max(1, numSeeds()/longSeeds)) {
			t.Run(fmt.Sprint(topo.name, "/", s), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := topo.build(t, s)
					c.rekeys = true
					c.verbose = true
					c.form()
					c.awaitThreeVoters()
					c.run(10 * time.Second)
					f(c)
					c.killAll()
				})
			})
		}
	}
}

func (c *testCluster) runningHosts() []*host {
	return slices.DeleteFunc(slices.Clone(c.hosts), func(h *host) bool { return !h.up() })
}

// addresses returns the addresses of all hosts, that of the third voter last.
func (c *testCluster) addresses() []netip.Addr {
	all := slicesx.Map(c.hosts, func(h *host) netip.Addr { return h.addr.Addr() })
	if c.witness != nil {
		all = append(all, c.witness.at.Addr())
	}
	return all
}

// TestLastingFaultKeepsItsFinding checks that the one finding of a fault does not change as connections
// time out, gossip forgets the host, and retries back off.
func TestLastingFaultKeepsItsFinding(t *testing.T) {
	tier.Long(t)
	skipWithRaceDetector(t)
	for name, fault := range map[string]struct {
		inject func(n *network, host, other netip.Addr)
		fix    string
	}{
		"cut off": {func(n *network, host, other netip.Addr) {
			n.setBlocked(host, other, true)
			n.setBlocked(other, host, true)
		}, "cable"},
		"no TCP": {(*network).blockStreams, "allow TCP on port 7950"},
		"no UDP": {func(n *network, host, _ netip.Addr) { n.blockUDP(host) }, "UDP on port 7950"},
	} {
		t.Run(name, func(t *testing.T) {
			withHealthyCluster(t, func(c *testCluster) {
				for _, culprit := range []netip.Addr{c.owner().addr.Addr(), c.addresses()[2]} {
					for _, other := range slicesx.Difference(c.addresses(), []netip.Addr{culprit}) {
						fault.inject(c.net, culprit, other)
					}
					c.sampleFindings(30*time.Second, 2*time.Second, func(*host, []diagnose.Finding) {})
					c.sampleFindings(2*time.Minute, 2*time.Second, func(h *host, all []diagnose.Finding) {
						if causes := diagnose.RootCauses(all); len(causes) != 1 || !strings.Contains(causes[0].Advice, fault.fix) {
							c.fail("with the fault on %s, %s reports %+v, want one finding with the fix %q",
								culprit, h.name(), causes, fault.fix)
						}
					})
					c.net.healAll()
					c.sampleFindings(30*time.Second, 2*time.Second, func(*host, []diagnose.Finding) {})
					for _, h := range c.hosts {
						h.wantVerdict(finding.OK)
					}
				}
				c.wantIdle(20 * time.Second)
			})
		})
	}
}

// TestSettledClusterIsIdle checks that a cluster holds no elections and writes no log entries
// during a lasting fault that leaves the running nodes in contact.
func TestSettledClusterIsIdle(t *testing.T) {
	tier.Long(t)
	skipWithRaceDetector(t)
	leaderOff := func(c *testCluster) { c.leader().proc.kill(true) }
	thirdVoterOff := func(c *testCluster) {
		if c.witness != nil {
			c.witness.kill()
		} else {
			c.hosts[2].proc.kill(true)
		}
	}
	serviceDead := (*testCluster).failServiceEverywhere
	for name, faults := range map[string][]func(*testCluster){
		"service dead":                     {serviceDead},
		"service dead and leader off":      {serviceDead, leaderOff},
		"service dead and third voter off": {serviceDead, thirdVoterOff},
	} {
		t.Run(name, func(t *testing.T) {
			withHealthyCluster(t, func(c *testCluster) {
				for _, inject := range faults {
					inject(c)
				}
				c.run(30 * time.Second)
				c.wantIdle(90 * time.Second)
			})
		})
	}
}

// failServiceEverywhere gives all groups a health check and when_all_fail: release, fails that
// check on every host, and waits until no group has an owner.
func (c *testCluster) failServiceEverywhere() {
	raft := c.leader().proc.member.Raft()
	c.editDocument(c.leader(), func(doc *fsm.Document) {
		doc.Checks = []fsm.Check{
			{Name: "proxy", TCP: "127.0.0.1:80", Interval: time.Second, Timeout: time.Second / 2, Rise: 1, Fall: 1},
		}
		doc.Groups = slicesx.Map(doc.Groups, func(g fsm.Group) fsm.Group {
			g.Checks = []string{"proxy"}
			g.WhenAllFail = fsm.AllFailRelease
			return g
		})
	})
	c.run(time.Second)
	for _, h := range c.hosts {
		h.proc.member.Agent().Post(core.CheckResult{Check: "proxy", Reason: "connection refused"})
	}
	c.await("the groups to be released", settleBound, func() bool {
		return !slices.ContainsFunc(groups, func(g string) bool { return !raft.State().Assignments[g].Owner.IsZero() })
	})
}

// editDocument makes the leader commit a changed cluster configuration.
func (c *testCluster) editDocument(leader *host, edit func(*fsm.Document)) {
	raft := leader.proc.member.Raft()
	doc := raft.State().Document
	edit(&doc)
	replace := fsm.Replace{Document: doc, Seen: doc.Revision}
	if err := raft.Propose(c.t.Context(), fsm.Command{Replace: &replace}); err != nil {
		c.fail("changing the cluster configuration failed: %v", err)
	}
}

// wantIdle fails the test if the term or the log of a running host changes within the duration d.
func (c *testCluster) wantIdle(d time.Duration) {
	before := c.raftPositions()
	c.run(d)
	if after := c.raftPositions(); !slices.Equal(before, after) {
		c.fail("within %v the settled hosts %v went from %+v to %+v, want no elections and no log entries",
			d, slicesx.Map(c.runningHosts(), (*host).name), before, after)
	}
}

// sampleFindings passes the findings of each running host to check, at the given interval for the duration d.
// Like the daemon's own evaluation, that also triggers the probes behind the status.
func (c *testCluster) sampleFindings(d, interval time.Duration, check func(*host, []diagnose.Finding)) {
	for range d / interval {
		c.run(interval)
		for _, h := range c.runningHosts() {
			check(h, diagnose.Findings(h.status()))
		}
	}
}

// wantNoFalseFault fails the test if, within the duration d, a host reports a network fault or a mismatch, or
// a group loses its owner.
func (c *testCluster) wantNoFalseFault(operation string, d time.Duration) {
	faults := []finding.ID{finding.TCP, finding.UDP, finding.OtherKey, finding.NodeUnable, finding.PacketLoss}
	var owner *kernel
	c.sampleFindings(d, 20*time.Millisecond, func(h *host, all []diagnose.Finding) {
		for _, f := range all {
			if slices.Contains(faults, f.ID) || f.To != "" || f.ID == finding.Problem {
				c.fail("after %s, %s reports %q, want no fault", operation, h.name(), f.Message)
			}
		}
		holder := c.checker.holder(vips[0])
		if owner != nil && holder != owner {
			c.fail("after %s, %s has lost the VIP, want it to stay there", operation, owner.name)
		}
		owner = holder
	})
}

func TestRoutineOperationsReportNoFault(t *testing.T) {
	tier.Long(t)
	skipWithRaceDetector(t)
	withHealthyCluster(t, func(c *testCluster) {
		c.rotateKey(c.hosts[c.rng.IntN(2)])
		c.wantNoFalseFault("a key rotation", 6*time.Second)
		for _, h := range c.hosts {
			h.stopAndWait()
			c.run(c.jitter(100*time.Millisecond, 15*time.Second))
			h.start()
			c.wantNoFalseFault("a restart of "+h.name(), 8*time.Second)
		}
		for _, h := range c.hosts {
			h.proc.kill(true)
		}
		c.run(5 * time.Second)
		for _, h := range c.hosts {
			h.start()
			c.run(c.jitter(0, renew))
		}
		c.wantNoFalseFault("a cold start", 10*time.Second)
	})
}

func (h *host) stopAndWait() {
	h.proc.stop()
	h.c.await(h.name()+" to exit", stopBound, h.proc.exited)
}

// TestJoinBesideWitnessReportsNoFault covers the second host of a migration from keepalived, which gets the
// VIP as soon as it can take it.
func TestJoinBesideWitnessReportsNoFault(t *testing.T) {
	forEachPair(t, func(c *testCluster, _ *sharedWitness) {
		c.founders = 1
		c.verbose = true
		c.form()
		c.run(c.jitter(0, 15*time.Second))
		second := c.hosts[1]
		second.start()
		for c.checker.holder(vips[0]) != second.kernel {
			if c.checker.now() > time.Minute {
				c.fail("n2 does not hold the VIP after a minute, want the move to succeed")
			}
			c.moveTo(c.hosts[0], groups[0], second)
			c.run(200 * time.Millisecond)
		}
		c.wantNoFalseFault("the join", 20*time.Second)
	})
}
