package bubble

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/cli/timing"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/paths/addressfile"
	"github.com/quorate/quorate/internal/paths/pathstate"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// onlyOn restricts the network faults that inject causes to one network.
func (c *testCluster) onlyOn(network pathstate.Path, inject func()) {
	c.checker.tracef("only on the %s network:", network)
	c.net.faulty = []pathstate.Path{network}
	inject()
	c.net.faulty = pathstate.Both[:]
}

// cutNetwork stops all traffic on a network, including that of a shared witness. Hosts with two
// networks cannot even reach their own address, as if a network manager had removed it.
func (c *testCluster) cutNetwork(network pathstate.Path) {
	c.onlyOn(network, func() {
		for _, h := range c.hosts {
			c.dropInbound(h)
			if h.twoNetworks {
				c.blockPair(h, h)
			}
		}
	})
}

func (c *testCluster) addSecondNetwork() {
	for _, h := range c.hosts {
		h.twoNetworks = true
	}
}

// awaitSinglePath waits until all hosts have the finding single-path, or none has.
func (c *testCluster) awaitSinglePath(want bool, bound time.Duration) {
	c.t.Helper()
	isSinglePath := func(f diagnose.Finding) bool { return f.ID == "single-path" }
	for end := c.checker.now() + bound; ; c.run(100 * time.Millisecond) {
		h, differs := slicesx.Find(c.hosts, func(h *host) bool {
			return slices.ContainsFunc(diagnose.Findings(h.status()), isSinglePath) != want
		})
		if !differs {
			return
		}
		if c.checker.now() >= end {
			c.fail("after %v, %s has the findings %+v and the members %+v, want single-path to be %t",
				bound, h.name(), diagnose.Findings(h.status()), h.status().Members, want)
		}
	}
}

// wantWorkingRaft fails the test unless a move to another host completes promptly.
func (c *testCluster) wantWorkingRaft() {
	c.t.Helper()
	to := c.otherHost(c.owner())
	c.moveTo(to, groups[0], to)
	c.await("a move", time.Second, func() bool { return c.checker.holder(vips[0]) == to.kernel })
	c.settle(settleBound)
}

// withTwoNetworks runs f on an idle cluster with two networks, once for each of a few seeds.
func withTwoNetworks(t *testing.T, topo topology, f func(c *testCluster)) {
	for s := range seedRange(max(1, numSeeds()/longSeeds)) {
		synctest.Test(t, func(t *testing.T) {
			c := topo.build(t, s)
			c.verbose = true
			c.addSecondNetwork()
			c.form()
			c.run(8 * time.Second) // a shared witness confirms no lease for 5 s after it joins
			c.awaitSinglePath(false, time.Second)
			f(c)
			c.killAll()
		})
	}
}

// networkFaults are the ways in which one network fails. h is the leader.
var networkFaults = []struct {
	name   string
	inject func(c *testCluster, on pathstate.Path, h *host)
}{
	{"down", func(c *testCluster, on pathstate.Path, _ *host) { c.cutNetwork(on) }},
	{"cannot send", func(c *testCluster, on pathstate.Path, h *host) { c.onlyOn(on, func() { c.blockOutbound(h) }) }},
	{"cannot receive", func(c *testCluster, on pathstate.Path, h *host) { c.onlyOn(on, func() { c.blockInbound(h) }) }},
	{"flapping", func(c *testCluster, on pathstate.Path, _ *host) {
		for i := range time.Duration(3) {
			c.later(i*1500*time.Millisecond, func() { c.cutNetwork(on) })
			c.later(i*1500*time.Millisecond+c.jitter(i*400*time.Millisecond, 1400*time.Millisecond), c.net.healAll)
		}
	}},
}

// TestLossOfEitherNetwork fails one network after the other. Only the status may change.
func TestLossOfEitherNetwork(t *testing.T) {
	all := append(slices.Clone(topologies),
		topology{"five hosts", func(t *testing.T, seed uint64) *testCluster { return newCluster(t, 5, seed) }},
		topology{"long lease", func(t *testing.T, seed uint64) *testCluster {
			c := newCluster(t, 3, seed)
			c.lease = 10 * time.Second
			return c
		}})
	for i, topo := range all[:tier.Size(1, len(all))] {
		for j, fault := range networkFaults[:tier.Size(2, len(networkFaults))] {
			if *seeds == 0 && i > 0 && j != i%len(networkFaults) {
				continue // only -bubble.seeds runs every combination
			}
			t.Run(topo.name+"/"+fault.name, func(t *testing.T) {
				withTwoNetworks(t, topo, func(c *testCluster) {
					for _, network := range pathstate.Both {
						fault.inject(c, network, c.leader())
						c.staysStable(c.owner(), c.leader(), 5*time.Second)
						c.awaitSinglePath(true, time.Second)
						c.wantWorkingRaft()
						c.net.healAll()
						c.awaitSinglePath(false, pathstate.UnstableFor+2*time.Second)
					}
				})
			})
		}
	}
}

func TestColdStartOnOneNetwork(t *testing.T) {
	tier.Long(t)
	skipWithRaceDetector(t)
	withTwoNetworks(t, topologies[0], func(c *testCluster) {
		for _, network := range pathstate.Both {
			c.net.healAll()
			c.cutNetwork(network)
			for _, h := range c.hosts {
				c.kill(h, true)
			}
			c.settle(5 * time.Second)
			c.staysStable(c.owner(), c.leader(), time.Minute)
			c.awaitSinglePath(true, 0)
			c.takeover(ownerLosses[1])
		}
	})
}

func TestFirewallOnIdleNetwork(t *testing.T) {
	withTwoNetworks(t, topologies[0], func(c *testCluster) {
		c.onlyOn(pathstate.Second, func() {
			c.others(c.hosts[0], func(o *host) { c.net.blockStreams(c.hosts[0].addr.Addr(), o.addr.Addr()) })
		})
		c.awaitSinglePath(true, 25*time.Second)
		c.net.healAll()
		c.awaitSinglePath(false, 15*time.Second)
	})
}

// TestRollingChangeOfSecondNetwork removes the key one host at a time, and adds it again. One host
// gets its second address only after its daemon has started.
func TestRollingChangeOfSecondNetwork(t *testing.T) {
	tier.Long(t)
	withTwoNetworks(t, topologies[0], func(c *testCluster) {
		late := c.hosts[2]
		lateAddr := netip.AddrPortFrom(addrOn(pathstate.Second, late.addr.Addr()), late.addr.Port())
		roll := func(twoNetworks bool) {
			for _, h := range slices.Backward(c.hosts) {
				h.twoNetworks = twoNetworks
				c.stopHost(h)
				if gap := c.gap(8 * time.Second); gap > lease {
					c.fail("the restart of %s took the VIP down for %v, want a planned move", h.name(), gap)
				}
			}
		}
		roll(false)
		c.awaitSinglePath(false, time.Second)
		sent := c.net.datagramsTo(lateAddr)
		must.Do(c.t, addressfile.Write(late.dir, addressfile.Contents{}))
		late.lacksSecondAddr.Store(true)
		roll(true)
		for _, h := range c.hosts {
			h.wantVerdict(finding.Warning)
		}
		// A restarted peer queries the saved address until gossip corrects it.
		if got := c.net.datagramsTo(lateAddr) - sent; got > 20 {
			c.fail("%d datagrams were sent to an address that is no longer announced, want at most 20", got)
		}
		late.lacksSecondAddr.Store(false)
		c.awaitSinglePath(false, 5*time.Second)
		c.cutNetwork(pathstate.First)
		c.staysStable(c.owner(), c.leader(), 5*time.Second)
		c.wantWorkingRaft()
	})
}

// TestChaosOnTwoNetworks is like TestBubble, with network faults on either network or on both.
func TestChaosOnTwoNetworks(t *testing.T) {
	for s := range seedRange(max(1, numSeeds()/2)) {
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newChaosCluster(t, s)
				c.addSecondNetwork()
				c.hosts[0].twoNetworks = s%5 != 2
				c.chaos(func() {
					switch network := pathstate.Both[c.rng.IntN(2)]; c.rng.IntN(5) {
					case 0:
						c.cutNetwork(network)
					case 1, 2:
						c.onlyOn(network, c.fault)
					default:
						c.fault()
					}
				})
			})
		})
	}
}

// TestOwnerDiesWithNetwork cuts the power of a leading owner shortly before or after the first network
// fails.
func TestOwnerDiesWithNetwork(t *testing.T) {
	withTwoNetworks(t, topologies[0], func(c *testCluster) {
		owner := c.owner()
		c.prepare(owner)
		lag := c.jitter(-lease, lease)
		c.later(lease+lag, func() { c.cutNetwork(pathstate.First) })
		c.run(lease)
		owner.proc.kill(true)
		took := c.await("a new owner", takeoverBound, func() bool { return c.checker.holder(vips[0]) != nil })
		limit := 2 * lease
		if lag > 0 { // a fault during the election can split the vote
			limit = timing.CompoundFailover(lease, election.GraceWithBPFFence)
		}
		if took > limit {
			c.missf("the network failed %v after the owner, and the failover took %v, want at most %v", lag, took, limit)
		}
	})
}

// TestOwnerLosesFirstNetwork puts the VIPs on the first network, and cuts their owner off from it. With a
// shared witness, the other host's majority depends on the real witness's renewals.
func TestOwnerLosesFirstNetwork(t *testing.T) {
	for _, topo := range topologies {
		t.Run(topo.name, func(t *testing.T) {
			withTwoNetworks(t, topo, func(c *testCluster) {
				for _, h := range c.hosts {
					h.proc.member.Agent().Post(core.NetworksLocated{Links: [2]core.NetworkLinks{{Name: "eth0"}, {Name: "eth2"}}})
				}
				owner := c.owner()
				c.onlyOn(pathstate.First, func() {
					c.dropInbound(owner)
					c.blockOutbound(owner)
				})
				c.await("a takeover", 2*time.Second, func() bool {
					holder := c.checker.holder(vips[0])
					return holder != nil && holder != owner.kernel
				})
			})
		})
	}
}
