package leader_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// While a node reports on an earlier configuration, its health checks and weights must not be
// compared with those of other nodes. Otherwise a group would move to the node with the more
// favorable configuration. Urgent moves must still be made, and the leader must stop waiting after
// three leases.
func TestPlacementWaitsForConfigSync(t *testing.T) {
	setup := func() *coretest.Cluster {
		c := coretest.NewCluster(t, 3, 0)
		c.Assign(0)
		doc := coretest.DocumentWithChecks()
		doc.Groups[0].TrackInterfaces = nil
		doc.Groups[0].Checks = []string{"plus"}
		doc.Groups[0].Placement = fsm.PlacementPriority
		doc.Groups[0].Preempt = fsm.Preempt{Yes: true}
		doc.Groups[0].Priority = map[string]uint8{"n1": 100, "n2": 90, "n3": 90}
		c.ReplaceConfig(doc)
		for _, n := range c.Nodes[1:] {
			c.PriorityAdjust[n.ID] = 30
		}
		c.SetCheckResult("plus", true)
		c.Run(2 * time.Second)
		if c.VIP().State != "active" {
			t.Fatalf("%+v", c.VIP())
		}
		return c
	}
	assigned := func(c *coretest.Cluster, first func(c *coretest.Cluster)) []fsm.Assign {
		var out []fsm.Assign
		for _, e := range coretest.Effects[Propose](c.EffectsDuring(func() { first(c); c.Run(2 * coretest.Lease) })) {
			out = append(out, *e.Command.Assign)
		}
		return out
	}
	without := func(c *coretest.Cluster) {
		for _, n := range c.Nodes[1:] {
			c.AppliedIndex[n.ID] = c.State.Index // they say what they said before
		}
		doc := c.State.Document
		doc.Groups = slices.Clone(doc.Groups)
		doc.Groups[0].Checks = nil
		doc.Groups = append(doc.Groups, fsm.Group{
			Name:      "new",
			Addresses: []netip.Prefix{coretest.OtherAddr},
			Interface: "eth0",
			Placement: fsm.PlacementLeader,
			Announce:  fsm.Announce{Repeat: 5},
		})
		c.ReplaceConfig(doc)
	}

	c := setup()
	if got := assigned(c, without); len(got) > 0 {
		t.Fatalf("by words of an earlier document it assigns %+v", got)
	}
	if got := assigned(c, func(c *coretest.Cluster) { clear(c.PriorityAdjust); clear(c.AppliedIndex) }); len(got) != 1 ||
		got[0].Group != "new" {
		t.Fatalf("when all speak of this one it assigns %+v, want the new group and nothing else", got)
	}

	c = setup()
	if got := assigned(c, func(c *coretest.Cluster) { without(c); c.Step(LinkChanged{Name: "eth0"}) }); len(got) > 0 {
		t.Fatalf("to a node that does not know the document it gives %+v", got)
	}
	if got := assigned(c, func(c *coretest.Cluster) { delete(c.AppliedIndex, c.Nodes[2].ID) }); len(got) == 0 ||
		got[0].Group != "web" ||
		got[0].Owner != c.Nodes[2].ID || got[0].Reason != fsm.ReasonUnfit {
		t.Fatalf("with one that does, and an owner that cannot hold its group, it assigns %+v", got)
	}

	c = setup()
	without(c)
	c.Run(3 * coretest.Lease)
	if got := assigned(c, func(c *coretest.Cluster) { c.Step(LinkChanged{Name: "eth0"}) }); len(got) > 0 {
		t.Fatalf("to nodes that never spoke of the document it gives %+v", got)
	}

	c = setup()
	next := func(c *coretest.Cluster) { // n2 speaks of a document that the leader is still to apply
		c.AppliedIndex[c.Nodes[1].ID] = c.State.Index + 1
		c.Run(coretest.Lease)
		c.SetCheckResult("plus", false)
	}
	if got := assigned(c, next); len(got) > 0 {
		t.Fatalf("by the word of a node that is ahead it assigns %+v", got)
	}
	if got := assigned(c, func(c *coretest.Cluster) { clear(c.AppliedIndex) }); len(got) != 1 ||
		got[0].Owner != c.Nodes[1].ID {
		t.Fatalf("when both speak of one document it assigns %+v, want n2", got)
	}

	c = setup()
	next(c)
	c.Run(2 * coretest.Lease)
	if got := assigned(c, func(*coretest.Cluster) {}); len(got) != 1 {
		t.Fatalf("where a node stays ahead it assigns %+v, want what it would by itself", got)
	}
}
