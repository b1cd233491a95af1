package leader

import (
	"cmp"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// A shared witness never leads, and relays no entries while it has a leader. An assignment that only the
// witness receives is therefore worse than none: the new owner can learn of it only by becoming the
// leader, which takes an offer and needs the witness's backlog. Without one, nobody serves the group until
// the cut ends.
//
// The cable that made the leader ineligible may also have connected the hosts, and contact outlasts a
// cut by a lease. The leader therefore gives up such a group only after a new round trip to the next
// owner. Without one, it withholds its renewals, and the other host takes over as the leader.

// trackContact records whether a decision waits for a new round trip to the next owner. When the
// wait begins, it sends a renewal at once to start that round trip.
func (c *Controller) trackContact(needed bool) {
	switch {
	case !needed:
		c.contactNeededSince = 0
	case c.contactNeededSince == 0:
		c.contactNeededSince = c.shared.Now
		c.shared.RenewSoon()
	}
}

// hasConfirmedContact reports whether the round trip to the peer p is complete: p has reported a
// datagram that it received from this node after the wait began. If no wait has begun yet, it would
// begin now.
func (c *Controller) hasConfirmedContact(p *core.Peer) bool {
	return p.ReportedAt.Add(-p.SinceLastFromUs) >= cmp.Or(c.contactNeededSince, c.shared.Now)
}

// AwaitsContact reports whether a move may be waiting for a peer's next renewal.
func (c *Controller) AwaitsContact() bool { return c.contactNeededSince != 0 }

// confirmContact runs on a follower, and answers a round trip that the leader may be waiting for. s
// is a report from the node from. If it is the leader's first report that it cannot serve one of
// its own groups, this node sends a renewal at once.
func (c *Controller) confirmContact(from fsm.InstanceID, s election.GroupState) {
	if s.Unfit.MayServe() || from != c.shared.Leader.ID || c.shared.GroupOwner(s.Group) != from {
		return
	}
	if c.LastReport(from, s.Group).Unfit.MayServe() && c.shared.HasSharedWitness() {
		c.shared.RenewSoon()
	}
}
