package groups

import (
	"net/netip"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
)

// A hangWatch finds out whether a service still works on the node that its group has just left. A service that
// hangs also fails to stop, and a return to it would only prolong the outage. The health checks run at once, while
// the stop hook does, so that their results are there when it fails.
type hangWatch struct {
	gen      uint64           // of the core.RunCheck effects
	deadline election.Instant // for the results
	// lastRuns has the health checks that were asked to run, each with the outcome of its last run before the move.
	lastRuns map[string]core.RunOutcome
}

// watchForHang runs those of the group's health checks that have been passing, and should continue to without the VIPs.
func (e *groupEnv) watchForHang() hangWatch {
	w := hangWatch{gen: e.shared.NextGen(), lastRuns: map[string]core.RunOutcome{}}
	isVIP := func(a netip.Addr) bool { return slices.Contains(e.def.Addrs(), a) }
	for _, def := range e.comparableChecks() {
		r := e.groups.healthChecks.results[def.Name]
		if !r.Pass || r.LastRun == 0 || slices.ContainsFunc(def.LiteralTargets(), isVIP) {
			continue
		}
		w.lastRuns[def.Name] = r.LastRun
		w.deadline = max(w.deadline, e.shared.Now.Add(2*def.Timeout)) // a run that is in progress must end first
		e.shared.Emit(core.RunCheck{Check: def.Name, Gen: w.gen, Unlimited: true})
	}
	return w
}

// hasFailed reports whether the latest run of a health check has failed. A single failure before the move does not count.
func (w *hangWatch) hasFailed(results map[string]core.CheckResult) bool {
	for name, before := range w.lastRuns {
		r := results[name]
		isOld := r.Request < w.gen && r.LastRun == core.RunFailed && before == core.RunFailed
		if r.LastRun.IsFailure() && !isOld {
			return true
		}
	}
	return false
}

// isPending reports whether a health check has yet to finish a run that began after the move, and still has time to.
func (w *hangWatch) isPending(now election.Instant, results map[string]core.CheckResult) bool {
	for name := range w.lastRuns {
		if results[name].Request < w.gen {
			return now < w.deadline
		}
	}
	return false
}
