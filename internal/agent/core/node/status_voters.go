package node

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
)

// A change of the voter set appears in the leader's log first, but the cluster can rely on it only
// once it is committed and the other voters have it. Until then, leases also need a majority of the
// previous set (lease.md, V5), and a voter that lacks the change refuses to elect the new voter.
// The commit does not imply that a witness has the change, because it receives each entry last.

// isVotePending reports whether a node was promoted, but the promotion is not complete.
func (c *Clustered) isVotePending(now election.Instant, id fsm.InstanceID) bool {
	log := c.Shared.VoterLog
	if !log.Last.Has(id) || log.Previous.Has(id) {
		return false
	}
	isUncommitted := !log.LastCommitted && !log.Previous.IsZero()
	return isUncommitted || c.isVoteDisputed(now, id)
}

// isVoteDisputed reports whether a reachable voter disagrees with this node's log on whether a node
// has a vote.
func (c *Clustered) isVoteDisputed(now election.Instant, id fsm.InstanceID) bool {
	voters := c.Shared.VoterLog.Last
	return slices.ContainsFunc(voters.Voters, func(peer fsm.InstanceID) bool {
		hasVote, known := c.Shared.Detector.ReportedVote(peer, id)
		return known && hasVote != voters.Has(id) && c.Shared.ReceivesFromAt(now, peer)
	})
}

// outgoingVoters returns the removed and demoted nodes whose votes still count towards the size of
// a majority.
func (c *Clustered) outgoingVoters(now election.Instant) (out []nodestatus.MemberStatus) {
	log := c.Shared.VoterLog
	var outgoing []fsm.InstanceID
	for _, id := range log.Last.Voters {
		if c.Shared.IsRemoved(id) {
			outgoing = append(outgoing, id)
		}
	}
	for _, id := range log.Previous.Voters {
		if !log.Last.Has(id) && (!log.LastCommitted || c.isVoteDisputed(now, id)) {
			outgoing = append(outgoing, id)
		}
	}
	for _, id := range outgoing {
		if n, ok := c.Shared.LookupNode(id); ok {
			m := c.memberStatus(now, n)
			m.Voter = true
			out = append(out, m)
		}
	}
	return out
}
