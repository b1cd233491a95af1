package leader

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// A shared witness never leads and relays no entries. An assignment that only the witness receives is
// therefore worse than none: the new owner cannot learn of it, and can no longer win the witness's vote.
// If the leader has become ineligible, nobody serves the group until the cut ends.
//
// The cable that made the leader ineligible may also have connected the hosts, and contact outlasts a
// cut by a lease. The leader therefore gives up such a group only after a new round trip to the next
// owner. Without one, it withholds its renewals, and the other host takes over as the leader.

// deferUntilContact returns moves without those to a node to which a round trip is still needed. That
// includes the moves of other groups, such as those that must be together, because any entry would do
// the same harm.
func (c *Controller) deferUntilContact(moves []fsm.Assign) []fsm.Assign {
	needsContact := func(a fsm.Assign) bool {
		return a.Reason == fsm.ReasonUnfit && c.shared.GroupOwner(a.Group) == c.shared.Self.ID
	}
	if !slices.ContainsFunc(moves, needsContact) || !c.shared.HasSharedWitness() {
		c.contactNeededSince = 0
		return moves
	}
	if c.contactNeededSince == 0 {
		c.contactNeededSince = c.shared.Now
		c.shared.RenewSoon()
	}
	awaited := map[fsm.InstanceID]bool{}
	for _, a := range moves {
		p := c.shared.Peer(a.Owner)
		if needsContact(a) && p.ReportedAt.Add(-p.SinceLastFromUs) < c.contactNeededSince {
			awaited[a.Owner] = true
		}
	}
	return slices.DeleteFunc(moves, func(a fsm.Assign) bool { return awaited[a.Owner] })
}

// AwaitsContact reports whether a move may be waiting for a peer's next renewal.
func (c *Controller) AwaitsContact() bool { return c.contactNeededSince != 0 }

// confirmContact completes that round trip at once if s, the leader's state of one of its groups, is the
// first to show that the leader cannot serve the group.
func (c *Controller) confirmContact(from fsm.InstanceID, s election.GroupState) {
	if s.Unfit.MayServe() || from != c.shared.Leader.ID || c.shared.GroupOwner(s.Group) != from {
		return
	}
	if c.LastReport(from, s.Group).Unfit.MayServe() && c.shared.HasSharedWitness() {
		c.shared.RenewSoon()
	}
}
