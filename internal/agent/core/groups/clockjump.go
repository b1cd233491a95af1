package groups

import (
	"time"

	"github.com/quorate/quorate/internal/agent/core"
)

// This file limits how long this host serves after a pause that stopped its clock. Such a pause is
// outside the guarantee: the lease has expired for the voters, but not for the fence.

// OnClockJump handles a renewal whose stamp has jumped ahead of this host's clock. lost is how long
// this host's clock has stood still according to a majority of the voters, or zero if they do not
// agree yet.
func (gs *Groups) OnClockJump(lost time.Duration) {
	if !gs.suspectsStoppedClock() {
		gs.shared.RenewSoon() // the replies either confirm the leases or show that they are stale
	}
	gs.clockJumpedAt = gs.shared.Now
	for _, g := range gs.table.all() {
		if g.lifecycle.isStale() || g.handover.isWaiting() {
			g.MarkDirty()
		}
	}
	if lost == 0 {
		return
	}
	if gs.lostTimeAt == 0 || gs.shared.Since(gs.lostTimeAt) >= gs.shared.Lease {
		gs.shared.Log(core.Warn, "the clocks of the other nodes have jumped ahead, so this host was probably "+
			"paused with its clock stopped; shortening its leases accordingly")
	}
	gs.lostTimeAt = gs.shared.Now
	gs.shared.RenewSoon()
	for _, g := range gs.table.all() {
		g.subtractLostTime(lost)
	}
}

// suspectsStoppedClock reports whether a peer's clock has jumped ahead within the last lease, so
// that a deadline may date from before a pause. A stale reply then closes the group at once: the
// next owner may be serving already.
//
//quorate:rule stale-after-clock-jump-closes
func (gs *Groups) suspectsStoppedClock() bool {
	return gs.clockJumpedAt != 0 && gs.shared.Since(gs.clockJumpedAt) < gs.shared.Lease
}

// subtractLostTime moves the group's deadline earlier by the time that this host's clock has lost.
// It also discards the replies to all renewals so far, which would restore the old deadline.
//
//quorate:rule subtract-clock-jump
func (g *group) subtractLostTime(lost time.Duration) {
	g.lease.invalidateReplies()
	if !g.lifecycle.isOpen() || g.lifecycle.deadline <= g.shared.Now {
		return
	}
	g.MarkDirty()
	g.lifecycle.deadline = max(g.lifecycle.deadline.Add(-lost), g.shared.Now)
	if g.lifecycle.deadline > g.shared.Now { // otherwise the group is closed in this step
		g.fence.writeDeadline(g.installed.bound)
	}
}
