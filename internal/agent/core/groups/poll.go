package groups

import (
	"time"

	"github.com/quorate/quorate/internal/nodestatus"
)

// A group's state machine runs when an event concerns the group or one of its timers is due. Each
// tick also polls it, for the conditions that have neither. Nearly all groups of a large cluster
// wait for nothing, so a tick polls only some of those.

const (
	// minPolledPerTick is the number of settled groups that a tick polls at least.
	minPolledPerTick = 64
	// settledPollInterval is the time in which the ticks poll every settled group.
	settledPollInterval = time.Second
)

// poll schedules the state machines that must run for this tick: those of all unsettled groups, and
// of the settled groups whose turn has come.
func (gs *Groups) poll() {
	all := gs.table.all()
	// A standalone node has no replies that run the state machines of its active groups.
	if len(all) <= minPolledPerTick || gs.shared.Standalone {
		gs.MarkAllGroupsDirty()
		return
	}
	ticksPerRound := max(1, int(settledPollInterval/gs.shared.RenewInterval))
	count := max(minPolledPerTick, (len(all)+ticksPerRound-1)/ticksPerRound)
	for i := range all {
		if g := all[(gs.nextPolled+i)%len(all)]; i < count || !g.lifecycle.routine && !g.isSettled() {
			g.MarkDirty()
		}
	}
	gs.nextPolled = (gs.nextPolled + count) % len(all)
}

// isSettled reports whether the group waits for nothing on this host. Either the host serves it
// under a confirmed lease, and each renewal's replies run its state machine anyway, or the host is
// an ordinary standby.
func (g *group) isSettled() bool {
	l := g.lifecycle
	switch l.phase {
	case active:
		confirmed := l.confirmedEpoch == l.epoch && !l.isStale() && g.lease.unconfirmedSince == 0
		return confirmed && !g.handover.isStarted()
	case idle:
		hasLeftovers := l.deleted || g.relay.isActive() || g.history.NeedsUpdate() || g.unowned.isRunning()
		return !hasLeftovers && g.hooks.state != nodestatus.GroupFault && !g.isOwner()
	}
	return false
}
