package groups

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/mapsx"
)

// This file distinguishes a standby's own failure of a health check from an outage shared with the
// owner. Only the end of a shared outage needs the delay in verification.go. The typical own failure
// is that of a script which passes only on the primary of a database.

// A localFailure is a period in which every run of a health check failed on this node, while an
// owner's reports showed without a gap that the health check passed there.
type localFailure struct {
	began election.Instant
	// The latest report: when it arrived, and for how long the owner had served the group by then.
	reportedAt election.Instant
	served     time.Duration
	// ownerElapsed is the time between the first report and the latest by the owner's clock. Unlike
	// the times of arrival, it does not grow when reports are delayed.
	ownerElapsed time.Duration
	// proven is true once the period is too long for a shared outage that the owner has yet to report.
	proven bool
}

// failedAlone reports whether this node's latest failure of a health check is known not to be an
// outage that it shares with the owner.
func (c *checkComparison) failedAlone(key checkOnOwner) bool { return c.localFailures[key].proven }

// updateLocalFailures compares the health checks that fail on this node with the owners' latest
// reports. A proven failure outlasts the owner's own failure, but not its ownership.
func (c *checkComparison) updateLocalFailures() {
	previous := c.localFailures
	c.localFailures = nil
	if !c.verifiesChecks() || len(c.failing) == 0 && len(previous) == 0 {
		return
	}
	for _, g := range c.table.all() {
		if len(g.def.Checks) == 0 {
			continue
		}
		for check, def := range g.comparableChecks() {
			key := checkOnOwner{g.assignment().Owner, def.Name}
			if _, done := c.localFailures[key]; done {
				continue
			}
			f := previous[key]
			failsHere := c.checks.results[def.Name].LastRun.IsFailure()
			justRecovered := c.shared.Since(c.recoveredAt[def.Name]) < c.recoveryLag(def)
			report, passesOnOwner := c.passingReport(g, check)
			switch {
			case f.proven && (failsHere || justRecovered):
				mapsx.Set(&c.localFailures, key, f)
			case failsHere && passesOnOwner:
				mapsx.Set(&c.localFailures, key, c.extendLocalFailure(f, def, report))
			}
		}
	}
}

// passingReport returns the latest report of the group's owner, if that is another node and the
// report shows that the last run of the health check passed there.
//
// The absence of a failure shows nothing if the owner does not serve the group, is ineligible, or
// lacks the configuration. Such an owner does not list all of its failures (see ownerTrend).
func (c *checkComparison) passingReport(g *group, check election.CheckSet) (core.GroupReport, bool) {
	p := c.shared.Peers[g.assignment().Owner]
	if p == nil || p.Applied < c.configIndex {
		return core.GroupReport{}, false
	}
	r := p.Groups[g.name]
	listsAllFailures := r.Phase == election.PhaseServing && r.Unfit == 0
	return r, listsAllFailures && !r.Checks.Subject.Contains(check)
}

// extendLocalFailure returns f, which may be zero, extended by a passing report of the owner.
//
// The period starts again after a gap in the reports, during which either node may have been paused.
// It also does after a restart of the owner, which presumes a pass until it has a result.
func (c *checkComparison) extendLocalFailure(f localFailure, def *fsm.Check, r core.GroupReport) localFailure {
	hasGap := r.ReceivedAt.Sub(f.reportedAt) >= c.shared.Lease
	hasRestarted := r.Since < f.served
	if f.began == 0 || hasGap || hasRestarted {
		return localFailure{began: c.shared.Now, reportedAt: r.ReceivedAt, served: r.Since}
	}
	f.ownerElapsed += r.Since - f.served
	f.reportedAt = r.ReceivedAt
	f.served = r.Since
	f.proven = min(f.reportedAt.Sub(f.began), f.ownerElapsed) > c.failureLag(def)
	return f
}

// failureLag returns how much later than this node an owner may report the start of a shared
// outage: the detection time, and a lease duration for the report to arrive.
//
// The detection time assumes that a successful run is quick. A slow one that began before the outage
// delays the run that times out. That takes longer only if fall is 1 and the timeout exceeds the interval.
func (c *checkComparison) failureLag(def *fsm.Check) time.Duration {
	slowPass := (def.Timeout + def.Interval - 1).Truncate(def.Interval) // rounded up to the next start
	return max(def.DetectionTime(), slowPass+def.Timeout) + c.shared.Lease
}
