package leader

import (
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// MaybeCampaign starts an election if the leader is lost and this node's time slot has come.
func (c *Controller) MaybeCampaign() {
	c.CampaignAt = 0
	c.inferred.update(c.shared)
	leader := c.inferred.leaderToWatch(c.shared)
	at, ok := c.shared.Detector.NextCampaign(c.shared.Now, leader.ID, c.shared.VoterLog.Last,
		c.shared.IsWitness, c.lastCampaign)
	if !ok || c.shared.Stopping || c.shared.IsSelfRemoved() {
		return
	}
	if c.hasMissedElection() || c.isRetryHopeless() {
		return
	}
	if c.shared.Now < at {
		c.CampaignAt = at
		return
	}
	c.lastCampaign = c.shared.Now
	c.campaignedAgainst = c.shared.Leader.Term
	c.shared.Log(core.Info, "starting an election: a majority cannot reach the leader",
		"leader", c.shared.NodeName(leader.ID))
	c.shared.Emit(core.Campaign{Term: leader.Term})
}

// postponeCampaignIfReelected restarts the wait for the next campaign if the leader that this node has deposed
// is elected again. A node that has just started sends no renewals before its first commit, and an overdue retry
// would depose it before that after every election.
func (c *Controller) postponeCampaignIfReelected(next core.LeaderChanged) {
	if last := c.shared.Leader; next.ID == last.ID && c.campaignedAgainst == last.Term {
		c.lastCampaign = c.shared.Now
	}
}

// hasMissedElection reports whether another voter knows a leader of a later Raft term than this node does.
// This node cannot detect a failure of that leader, so it leaves any election to that voter.
func (c *Controller) hasMissedElection() bool {
	s := c.shared
	return slices.ContainsFunc(s.VoterLog.Last.Voters, func(id fsm.InstanceID) bool {
		return s.Peer(id).LeaderTerm > s.Leader.Term && c.canRelyOnCampaign(id)
	})
}

// canRelyOnCampaign reports whether this node can leave the next election to another voter. That
// voter must be reachable and not stopping. It must not be a witness, which campaigns late or
// never. Nor may it be the last leader that this node knows, which may have been elected again and
// would not replace itself.
func (c *Controller) canRelyOnCampaign(id fsm.InstanceID) bool {
	s := c.shared
	return id != s.Leader.ID && s.ReceivesFrom(id) && !s.IsWitness(id) && !s.Peer(id).Health.Stopping
}

// isRetryHopeless reports whether another campaign against the same leader would certainly fail. A
// voter refuses a candidate that lacks some of its entries. If this node cannot fetch those
// entries, and has no majority without such a voter, each retry only makes the voters store another
// term.
//
// The first campaign is always made. Renewals show only which entries are applied, and this node
// may have stored more.
func (c *Controller) isRetryHopeless() bool {
	s := c.shared
	wouldVote := func(id fsm.InstanceID) bool {
		suppliesEntries := s.Peer(id).NeverLeads && s.WitnessHasBacklog
		return id == s.Self.ID || s.ReceivesFrom(id) && (!s.HasAppliedMore(id) || suppliesEntries)
	}
	return c.campaignedAgainst == s.Leader.Term && !s.VoterLog.Last.MajorityMatches(wouldVote)
}
