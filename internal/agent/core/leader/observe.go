package leader

import (
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/placement"
)

// Observe returns the inputs of the leader's decision as far as this node knows them, with the details
// that an operator needs.
func (c *Controller) Observe() *placement.Inputs {
	in := c.Inputs()
	in.Uninformed = !c.shared.CanDetectFailures(c.shared.Now)
	ownReports := in.Nodes[in.Self].Reports
	for group, r := range ownReports {
		if r.Unfit != 0 || r.LacksAddress() {
			r.Cause = c.Local.IneligibleReason(group)
			ownReports[group] = r
		}
	}
	isFollower := !c.shared.Leader.Self && !in.Leader.IsZero()
	if isFollower {
		in.Self = in.Leader
	}
	for id, n := range in.Nodes {
		n.SeenElsewhere = c.shared.LooksIndirect(c.shared.Now, id) || c.isSeenElsewhere(id)
		n.RecentlyCut = c.isRecentlyCut(id)
		if isFollower {
			n.LacksContact = c.shared.AreCut(c.shared.Now, in.Leader, id)
			n.ConfirmedContact = true
		}
		in.Nodes[id] = n
	}
	return in
}

// twoProbesTime returns how long it can take until two probes of a stranded host are seen here,
// given the host's lease. It includes the delay with which a shared witness reports them.
func twoProbesTime(lease time.Duration) time.Duration { return 4*lease + 3*time.Second }

// isSeenElsewhere reports whether other voters have recently received from a node, well after its last
// datagram to this node. Such a node is running even if it looks lost: it may still vote for those voters,
// or be stranded and between two probes (lease/stranded.go).
func (c *Controller) isSeenElsewhere(id fsm.InstanceID) bool {
	s := c.shared
	if s.IsReachableFromHere(s.Now, id) {
		return false
	}
	twoProbes := twoProbesTime(s.Detector.SilenceTimeout(id))
	// If the node has failed, the others' last contact is as old as this node's.
	within := min(twoProbes, s.Detector.SinceLastDatagram(s.Now, id)-twoProbes)
	return slices.ContainsFunc(s.VoterLog.Last.Voters, func(voter fsm.InstanceID) bool {
		return voter != id && within > 0 && s.Detector.ReportsReceiving(s.Now, voter, id, within)
	})
}

// lastingCut is how long two nodes must have been out of contact for packet loss to be an unlikely cause.
// Few renewals pass to a shared witness, so loss on that path can go unnoticed.
const lastingCut = 10 * time.Second

// isRecentlyCut reports whether a cut between the node and a voter is so new that packet loss could
// explain it. Each of the two has then received from the other within lastingCut.
func (c *Controller) isRecentlyCut(id fsm.InstanceID) bool {
	s := c.shared
	return slices.ContainsFunc(s.CutVoters(s.Now, id), func(voter fsm.InstanceID) bool {
		return s.Detector.ReportsReceiving(s.Now, voter, id, lastingCut) &&
			s.Detector.ReportsReceiving(s.Now, id, voter, lastingCut)
	})
}
