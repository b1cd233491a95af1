package groups

import (
	"net/netip"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// A hangWatch finds out whether a service still works on the node that its group has just left. A service that
// hangs also fails to stop, and a return to it would only prolong the outage.
type hangWatch struct {
	checks   []watchedCheck
	gen      uint64           // of the core.RunCheck effects; zero until requestRuns
	deadline election.Instant // for their results
}

// A watchedCheck is a health check that was passing when the move began.
type watchedCheck struct {
	def     *fsm.Check
	lastRun core.RunOutcome // as of then
}

// newHangWatch watches those of the group's health checks that pass, and should continue to without the VIPs.
func (e *groupEnv) newHangWatch() (w hangWatch) {
	isVIP := func(a netip.Addr) bool { return slices.Contains(e.def.Addrs(), a) }
	for _, def := range e.comparableChecks() {
		r := e.groups.healthChecks.results[def.Name]
		if r.Pass && r.LastRun != 0 && !slices.ContainsFunc(def.LiteralTargets(), isVIP) {
			w.checks = append(w.checks, watchedCheck{def, r.LastRun})
		}
	}
	return w
}

// requestRuns runs the health checks once, unless it has already. The stop hook must have ended, because a run
// could disturb it, or fail only because of it.
func (w *hangWatch) requestRuns(s *core.NodeState) {
	if w.gen != 0 {
		return
	}
	w.gen = s.NextGen()
	for _, c := range w.checks {
		w.deadline = max(w.deadline, s.Now.Add(2*c.def.Timeout)) // a run that is in progress must end first
		s.Emit(core.RunCheck{Check: c.def.Name, Gen: w.gen, Unlimited: true})
	}
}

// hasFailed reports whether the latest run of a health check has failed. A single failure before the move does not count.
func (w *hangWatch) hasFailed(results map[string]core.CheckResult) bool {
	return slices.ContainsFunc(w.checks, func(c watchedCheck) bool {
		r := results[c.def.Name]
		hasRunAgain := w.gen != 0 && r.Request >= w.gen
		isOld := !hasRunAgain && r.LastRun == core.RunFailed && c.lastRun == core.RunFailed
		return r.LastRun.IsFailure() && !isOld
	})
}

// isPending reports whether a result of requestRuns is missing, and may still arrive in time.
func (w *hangWatch) isPending(now election.Instant, results map[string]core.CheckResult) bool {
	isMissing := func(c watchedCheck) bool { return results[c.def.Name].Request < w.gen }
	return now < w.deadline && slices.ContainsFunc(w.checks, isMissing)
}
