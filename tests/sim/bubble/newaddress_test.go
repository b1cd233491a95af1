package bubble

import (
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/tests/testutil/tier"
)

const (
	cloneText   = "copies of the same data_dir"
	recoverText = "resume the cluster with `quorate recover`"
)

// renumber gives a stopped host a new address.
func (h *host) renumber() {
	h.addr = netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 1, byte(h.i + 1)}), h.addr.Port())
}

// TestMovedCluster follows "Move a cluster to new IP addresses" in docs/nodes.md.
func TestMovedCluster(t *testing.T) {
	for _, tt := range []struct {
		name                       string
		hosts, moved               int
		witnessNode, sharedWitness bool
	}{
		{name: "all hosts", hosts: 3, moved: 3},
		{name: "both hosts", hosts: 2, moved: 2},
		{name: "two of three", hosts: 3, moved: 2},
		{name: "three of five", hosts: 5, moved: 3},
		{name: "a witness node stays", hosts: 3, moved: 2, witnessNode: true},
		{name: "a shared witness stays", hosts: 2, moved: 2, sharedWitness: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if !tt.sharedWitness {
				tier.Long(t)
			}
			synctest.Test(t, func(t *testing.T) {
				var c *testCluster
				awaitVoters := (*testCluster).awaitAgreement
				if tt.sharedWitness {
					c, _ = newPair(t, 1)
					awaitVoters = (*testCluster).awaitThreeVoters
				} else {
					c = newCluster(t, tt.hosts, 1)
				}
				if tt.witnessNode {
					c.hosts[2].role = fsm.Witness
				}
				c.form()
				awaitVoters(c)
				c.moveAndExpectOutage(c.hosts[:tt.moved])
				c.resumeMoved()
				awaitVoters(c)
				c.killAll()
			})
		})
	}
}

// moveAndExpectOutage restarts hosts at new addresses, and checks that the cluster waits for the
// operator and says why.
func (c *testCluster) moveAndExpectOutage(moved []*host) {
	c.run(time.Second)
	wants := []string{recoverText}
	for _, h := range moved {
		wants = append(wants, fmt.Sprintf("%s at %s", h.name(), h.addr))
		h.proc.kill(true)
		h.renumber()
	}
	c.run(5 * time.Second)
	for _, h := range moved {
		h.start()
		c.run(2 * time.Second)
	}
	for range 200 {
		c.run(100 * time.Millisecond)
		for _, h := range c.hosts {
			if h.proc.member.Raft().Leader().Self {
				c.fail("%s leads the moved cluster, want no leader before the recovery", h.name())
			}
		}
	}
	for _, h := range c.hosts {
		if found := diagnose.Findings(h.status()); len(found) == 0 || found[0].ID != "addresses-changed" {
			c.fail("%s reports %+v, want addresses-changed first", h.name(), found)
		}
		for _, want := range wants {
			h.wantReport(want)
		}
		h.wantNoReport(cloneText)
	}
	moved[0].wantNoReport("firewall")
}

// resumeMoved recovers n1, lets the other hosts join it, and checks that the history is kept.
func (c *testCluster) resumeMoved() {
	first := c.hosts[0]
	before := first.procs[0].member.Raft().State()
	for _, h := range c.hosts {
		h.proc.stop()
	}
	c.recover(first)
	first.start()
	c.settle(settleBound)
	for _, h := range c.hosts[1:] {
		h.loseDisk()
		h.start()
	}
	c.run(10 * time.Second)
	after := first.proc.member.Raft().State()
	if got, want := after.Events[0], before.Events[0]; !got.At.Equal(want.At) {
		c.fail("first event after the recovery = %+v, want %+v", got, want)
	}
}

// TestOneNodeChangesAddress checks that a single node moves without an operator's help, and is at
// no time taken for a copy.
func TestOneNodeChangesAddress(t *testing.T) {
	for _, hosts := range []int{1, 2, 3} {
		t.Run(fmt.Sprint(hosts, " hosts"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, hosts, 1)
				c.form()
				moved := c.owner()
				moved.proc.kill(true)
				moved.renumber()
				moved.start()
				for range 30 {
					c.run(time.Second)
					for _, h := range c.hosts {
						h.wantNoReport(cloneText)
						h.wantNoReport(recoverText)
					}
				}
				c.settle(settleBound)
				c.awaitAgreement()
				c.wantRegistered(moved)
				c.killAll()
			})
		})
	}
}

// wantRegistered fails unless n1 has h's current address on record.
func (c *testCluster) wantRegistered(h *host) {
	c.t.Helper()
	if got := c.hosts[0].proc.member.Raft().State().Nodes[h.proc.member.Self().ID].Address; got != h.addr {
		c.fail("registered address of %s = %s, want %s", h.name(), got, h.addr)
	}
}

// TestCopiesBesideOriginals starts copies of all hosts where they can reach the running originals.
// The copies must be reported for as long as they run, and must not disturb the cluster.
func TestCopiesBesideOriginals(t *testing.T) {
	tier.Long(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 6, 1)
		c.founders = 3
		c.form()
		owner := c.owner()
		originals := c.hosts[:3]
		copies := c.hosts[3:]
		for i, h := range copies {
			originals[i].proc.disk.copy(h.dir)
			h.nodeName = originals[i].name()
			h.extraPeers = copies
			h.start()
		}
		for range 26 { // longer than a single report from gossip is followed up
			c.run(5 * time.Second)
			for _, h := range originals {
				c.wantRegistered(h)
			}
			for _, h := range c.hosts {
				h.wantReport(cloneText)
				h.wantNoReport(recoverText)
			}
			if got := c.owner(); got != owner {
				c.fail("owner = %s, want still %s", got.name(), owner.name())
			}
		}
		for _, h := range copies {
			h.proc.kill(true)
		}
		c.run(5 * time.Second)
		for _, h := range originals {
			h.wantNoReport(cloneText)
		}
		c.killAll()
	})
}

// TestSwappedAddresses checks that a member at another member's address is not taken for a
// reinstalled host, which the operator would be told to remove.
func TestSwappedAddresses(t *testing.T) {
	inBubble(t, func(_ *testing.T, c *testCluster) {
		a := c.hosts[1]
		b := c.hosts[2]
		a.proc.kill(true)
		b.proc.kill(true)
		c.run(20 * time.Second)
		a.addr, b.addr = b.addr, a.addr
		a.start()
		b.start()
		c.run(20 * time.Second)
		c.hosts[0].wantReport(recoverText)
		for _, m := range c.hosts[0].status().Members {
			if m.ReplacedBy != "" {
				c.fail("ReplacedBy of %s = %s, want none", m.Name, m.ReplacedBy)
			}
		}
	})
}
