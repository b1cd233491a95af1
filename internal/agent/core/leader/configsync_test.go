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
			t.Fatalf("setup: the group's status = %+v, want state active", c.VIP())
		}
		return c
	}
	proposedAfter := func(c *coretest.Cluster, action func(c *coretest.Cluster)) []fsm.Assign {
		var out []fsm.Assign
		effects := c.EffectsDuring(func() {
			action(c)
			c.Run(2 * coretest.Lease)
		})
		for _, e := range coretest.Effects[Propose](effects) {
			out = append(out, *e.Command.Assign)
		}
		return out
	}
	changeConfig := func(c *coretest.Cluster) {
		for _, n := range c.Nodes[1:] {
			c.AppliedIndex[n.ID] = c.State.Index // the peers keep reporting on the old configuration
		}
		doc := c.State.Document
		doc.Groups = slices.Clone(doc.Groups)
		doc.Groups[0].Checks = nil
		doc.Groups = append(doc.Groups, fsm.Group{
			Name:      "new",
			Addresses: []netip.Prefix{coretest.OtherAddr},
			Interface: "eth0",
			Placement: fsm.PlacementLeader,
			Announce:  fsm.AnnounceConfig{Repeat: 5},
		})
		c.ReplaceConfig(doc)
	}

	c := setup()
	if got := proposedAfter(c, changeConfig); len(got) > 0 {
		t.Fatalf("while the peers report on the old configuration, proposed assignments = %+v, want none", got)
	}
	allCatchUp := func(c *coretest.Cluster) {
		clear(c.PriorityAdjust)
		clear(c.AppliedIndex)
	}
	if got := proposedAfter(c, allCatchUp); len(got) != 1 || got[0].Group != "new" {
		t.Fatalf("once all peers have the new configuration, proposed assignments = %+v, want only one for the new group",
			got)
	}

	c = setup()
	loseCarrier := func(c *coretest.Cluster) { c.Step(LinkChanged{Name: "eth0"}) }
	if got := proposedAfter(c, func(c *coretest.Cluster) { changeConfig(c); loseCarrier(c) }); len(got) > 0 {
		t.Fatalf("with an ineligible owner and no peer on the new configuration, proposed assignments = %+v, want none",
			got)
	}
	n3CatchesUp := func(c *coretest.Cluster) { delete(c.AppliedIndex, c.Nodes[2].ID) }
	if got := proposedAfter(c, n3CatchesUp); len(got) == 0 || got[0].Group != "web" ||
		got[0].Owner != c.Nodes[2].ID || got[0].Reason != fsm.ReasonUnfit {
		t.Fatalf("with an ineligible owner and n3 on the new configuration, proposed assignments = %+v, "+
			"want web to n3 with ReasonUnfit", got)
	}

	c = setup()
	changeConfig(c)
	c.Run(3 * coretest.Lease)
	if got := proposedAfter(c, loseCarrier); len(got) > 0 {
		t.Fatalf("with an ineligible owner and peers that never apply the new configuration, proposed assignments = "+
			"%+v, want none", got)
	}

	c = setup()
	failCheckWithPeerAhead := func(c *coretest.Cluster) { // n2 has applied more than the leader
		c.AppliedIndex[c.Nodes[1].ID] = c.State.Index + 1
		c.Run(coretest.Lease)
		c.SetCheckResult("plus", false)
	}
	if got := proposedAfter(c, failCheckWithPeerAhead); len(got) > 0 {
		t.Fatalf("while a peer has applied more of the log than the leader, proposed assignments = %+v, want none", got)
	}
	if got := proposedAfter(c, func(c *coretest.Cluster) { clear(c.AppliedIndex) }); len(got) != 1 ||
		got[0].Owner != c.Nodes[1].ID {
		t.Fatalf("once the leader and its peers have applied the same log, proposed assignments = %+v, want one to n2",
			got)
	}

	c = setup()
	failCheckWithPeerAhead(c)
	c.Run(2 * coretest.Lease)
	if got := proposedAfter(c, func(*coretest.Cluster) {}); len(got) != 1 {
		t.Fatalf("after a peer has been ahead for three leases, proposed assignments = %+v, want one, as the wait is over",
			got)
	}
}
