package groups

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// A startBackoff keeps the group off this node for a while after its before_active hook has failed.
//
// The backoff is short, because the VIPs may be down, and placement does not take the group from a
// healthy owner to a node on which the hook has failed. Placement does take it from an owner that
// fails a health check. Each such attempt interrupts the service, so a long backoff applies then.
type startBackoff struct {
	failure          string // the hook's error; empty if the hook has succeeded since
	failures         int    // consecutive failures
	epoch            uint64 // the assignment under which the hook failed
	until, longUntil election.Instant
}

// Both backoffs double with each failure.
const (
	minStartBackoff     = 5 * time.Second
	maxStartBackoff     = time.Minute
	minLongStartBackoff = time.Minute
	maxLongStartBackoff = time.Hour
	maxStartDoublings   = 6 // enough to get from either minimum to its maximum
)

// onStartFailed releases a group whose before_active hook has failed, and starts the backoff.
func (g *group) onStartFailed(failure string) {
	b := &g.startBackoff
	doublings := min(b.failures, maxStartDoublings)
	backoff := min(minStartBackoff<<doublings, maxStartBackoff)
	*b = startBackoff{
		failure:   failure,
		failures:  b.failures + 1,
		epoch:     g.lifecycle.epoch,
		until:     g.shared.Now.Add(backoff),
		longUntil: g.shared.Now.Add(min(minLongStartBackoff<<doublings, maxLongStartBackoff)),
	}
	g.LogForGroup(core.Warn, "backing off after the before_active hook failed",
		"error", failure, "for", backoff, "failures", b.failures)
	if b.failures == 1 { // further failures would only fill the history
		g.groups.hookReports.addStartFailure(g, failure)
	}
	g.closeGroup(fsm.ReasonStartFailed.String())
	g.shared.RenewSoon()
	g.groups.leader.Decide()
}

// isStartUnproven reports whether the before_active hook failed when it last finished on this node.
func (g *group) isStartUnproven() bool { return g.startBackoff.failure != "" && g.hasBeforeActive() }

// hasStartFailed is like isStartUnproven, but is false once the group has been assigned to this node
// again.
func (g *group) hasStartFailed() bool {
	if !g.isStartUnproven() {
		return false
	}
	return !g.isOwner() || g.assignment().Epoch <= g.startBackoff.epoch
}

// isBackingOffFromStart reports whether this node must not run the before_active hook again yet.
func (g *group) isBackingOffFromStart() bool {
	return g.hasStartFailed() && g.shared.Now < g.startBackoffEnd()
}

// startBackoffEnd returns the end of the backoff that applies now.
func (g *group) startBackoffEnd() election.Instant {
	owner := g.assignment().Owner
	report := g.shared.Peer(owner).Groups[g.name]
	isFailing := report.Unfit != 0 && report.Unfit != election.UnfitCheckNotPassedYet
	if isFailing && report.RequestsLease() && g.shared.ReceivesFrom(owner) {
		return g.startBackoff.longUntil
	}
	return g.startBackoff.until
}
