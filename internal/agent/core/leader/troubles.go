package leader

import (
	"maps"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// A networkTrouble records when a node last had trouble with its network. Zero means never.
type networkTrouble struct {
	lostUntil            election.Instant // when the node was last unreachable from a majority
	lossSince, lossUntil election.Instant // the node's latest period of heavy packet loss
	hasLoss              bool             // that period has not ended
}

// TrackNetworkTrouble updates the record of every node. It runs on each tick.
func (c *Controller) TrackNetworkTrouble() {
	now := c.shared.Now
	for _, n := range c.shared.Nodes() {
		t := c.troubles[n.ID]
		if !c.shared.ReachesMajority(now, n.ID) {
			t.lostUntil = now
		}
		hadLoss := t.hasLoss
		t.hasLoss = c.hasHeavyLoss(n.ID)
		if t.hasLoss {
			t.lossUntil = now
		}
		if t.hasLoss && !hadLoss {
			t.lossSince = now
		}
		c.troubles[n.ID] = t
	}
	if len(c.troubles) > len(c.shared.State.Nodes) {
		maps.DeleteFunc(c.troubles, func(id fsm.InstanceID, _ networkTrouble) bool {
			_, known := c.shared.State.Nodes[id]
			return !known
		})
	}
}

// hasHeavyLoss reports whether a node's latest renewal states election.Health.HeavyLoss.
func (c *Controller) hasHeavyLoss(id fsm.InstanceID) bool {
	if id == c.shared.Self.ID {
		return c.shared.HeavyLoss
	}
	p := c.shared.Peers[id]
	return p != nil && p.Health.HeavyLoss
}
