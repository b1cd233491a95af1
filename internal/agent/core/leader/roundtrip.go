package leader

import (
	"cmp"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// In a cluster with a shared witness, the leader may become ineligible for a group that it owns, for example
// because a cable was pulled. The same fault may have cut the leader off from the next owner, which still
// looks reachable for up to a lease.
//
// An assignment would then reach only the witness, which never leads and relays no entries while it has a
// leader. The new owner could learn of the assignment only by becoming the leader. That requires the old
// leader to withhold its renewals (lease/offer.go), and the witness to keep a backlog. Without a backlog,
// the group would stay down until the partition ends.
//
// The leader therefore reassigns the group only after a new round trip to the next owner. If that round trip
// fails, the leader withholds its renewals, and the other host becomes the leader.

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
