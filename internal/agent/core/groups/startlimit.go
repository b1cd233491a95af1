package groups

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
)

// Starting a group takes far more processor time than renewing its lease. After a failover or a
// cold start, thousands of groups can be allowed to start at the same instant, and that work would
// delay the renewals until the first of them expired again. The owner therefore starts groups only
// as fast as its host completes them, and slows down further while its renewals are late.

const (
	// maxStarting is the number of groups whose addresses may be in the process of being installed.
	maxStarting = 256
	// maxStartsWhileLate is the number of groups that may start per tick while renewals are late.
	// It is not zero, because the cause may be a slow network, and the leader replaces an owner
	// that makes no progress.
	maxStartsWhileLate = 16
)

// A startLimiter decides how many groups may begin to install their addresses.
type startLimiter struct {
	shared *core.NodeState

	starting       []*group // the groups that were allowed to start; some may have finished since
	deferred       []*group // the groups that were not, in order
	startsThisTick int
	lastProbeAt    election.Instant // when admitProbe last admitted a group
	latestDeadline election.Instant // the latest lease deadline of any group on this host
}

func (l *startLimiter) onTick() { l.startsThisTick = 0 }

func (l *startLimiter) onDeadlineWritten(deadline election.Instant) {
	l.latestDeadline = max(l.latestDeadline, deadline)
}

// admitStart reports whether the group may begin to install its addresses now. If not, its state
// machine runs again when other groups have made room.
func (l *startLimiter) admitStart(g *group) bool {
	if l.capacity() == 0 {
		if !g.startDeferred {
			g.startDeferred = true
			l.deferred = append(l.deferred, g)
		}
		return false
	}
	l.starting = append(l.starting, g)
	l.startsThisTick++
	return true
}

// admitProbe reports whether a group may begin with its conflict probe now, as new groups do. If
// not, the next tick asks again. While the event loop is saturated, the groups wait and then go
// together: a renewal is much cheaper if no group has changed since the last one. The wait ends
// before the leader replaces an owner that makes no progress.
func (l *startLimiter) admitProbe() bool {
	waited := l.shared.Since(l.lastProbeAt)
	if l.shared.IsSaturated() && waited > 0 && waited < (election.TakeoverTimeoutLeases-1)*l.shared.Lease {
		return false
	}
	l.lastProbeAt = l.shared.Now
	return true
}

// capacity returns how many more groups may start now.
func (l *startLimiter) capacity() int {
	free := maxStarting - len(l.starting)
	if l.areRenewalsLate() {
		free = min(free, maxStartsWhileLate-l.startsThisTick)
	}
	return max(0, free)
}

// areRenewalsLate reports whether this host serves groups and has used up more than half of the
// time that the lease leaves for a renewal to be confirmed.
func (l *startLimiter) areRenewalsLate() bool {
	remaining := l.latestDeadline.Sub(l.shared.Now)
	return remaining > 0 && remaining < (l.shared.Lease-l.shared.RenewInterval)/2
}

// resumeDeferred schedules as many deferred groups as there is room for.
func (l *startLimiter) resumeDeferred() {
	l.starting = slices.DeleteFunc(l.starting, func(g *group) bool { return !g.isInstalling() })
	n := min(len(l.deferred), l.capacity())
	for _, g := range l.deferred[:n] {
		g.startDeferred = false
		g.MarkDirty()
	}
	l.deferred = slices.Delete(l.deferred, 0, n)
}

// isInstalling reports whether the group is waiting for the host to install its addresses.
func (g *group) isInstalling() bool {
	return !g.prestage.isComplete && (g.lifecycle.phase == binding || g.prestage.isStarted())
}
