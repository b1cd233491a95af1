package votes

import (
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/protocol/feature"
)

// This file has the rules for nodes of low priority below feature.StayingMajority. Such a cluster
// can elect a leader of an earlier release, which would undo any other choice. With
// feature.SingleVoter, a node of low priority is not the second of two voters.

// legacyAllowsLowVoter implements allowsLowVoter for earlier format versions.
func (c Cluster) legacyAllowsLowVoter() bool {
	if !feature.SingleVoter.In(c.Level) {
		return true
	}
	return c.count(isUsableVoter) != 1 && !c.prefersSingleVoter()
}

// legacyFindDemotion implements findDemotionForMajority for earlier format versions.
func (c Cluster) legacyFindDemotion() int {
	if !feature.SingleVoter.In(c.Level) || c.count(isVoter) != 2 || !c.prefersSingleVoter() {
		return -1
	}
	return c.findDemotable(hasPriority(fsm.VoteLow), 1)
}

// prefersSingleVoter reports whether the usable voters are two members, of which only one stays.
func (c Cluster) prefersSingleVoter() bool {
	isMember := func(n Node) bool { return isUsableVoter(n) && !n.Witness }
	return c.count(isUsableVoter) == 2 && c.count(isMember) == 2 && c.count(isStayingVoter) == 1
}
