package leader

import (
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// MaybeCampaign starts an election if the leader is lost and this node's time slot has come.
func (c *Controller) MaybeCampaign() {
	c.CampaignAt = 0
	at, ok := c.shared.Detector.NextCampaign(c.shared.Now, c.shared.Leader.ID, c.shared.VoterLog.Last,
		c.shared.IsWitness, c.lastCampaign)
	if !ok || c.shared.Stopping || c.shared.IsSelfRemoved() || c.hasMissedElection() {
		return
	}
	if c.shared.Now < at {
		c.CampaignAt = at
		return
	}
	c.lastCampaign = c.shared.Now
	c.shared.Log(core.Info, "starting an election: a majority cannot reach the leader",
		"leader", c.shared.NodeName(c.shared.Leader.ID))
	c.shared.Emit(core.Campaign{Term: c.shared.Leader.Term})
}

// hasMissedElection reports whether a reachable voter knows a later leader than this node does. This
// node cannot tell whether that leader is lost, so it leaves the campaign to that voter. A witness
// does not count, because it campaigns late or never.
func (c *Controller) hasMissedElection() bool {
	s := c.shared
	return slices.ContainsFunc(s.VoterLog.Last.Voters, func(id fsm.InstanceID) bool {
		return s.Peer(id).LeaderTerm > s.Leader.Term && !s.IsWitness(id) && s.ReceivesFrom(id)
	})
}
