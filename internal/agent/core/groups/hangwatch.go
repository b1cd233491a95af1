package groups

import (
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A hangWatch finds out whether a service still works on the node that its group has just left. A service that
// hangs also fails to stop, and a return to it would only prolong the outage.
type hangWatch struct {
	checks []watchedCheck

	// The other fields are zero until the stop hook has failed.
	since     election.Instant
	firstGen  uint64 // of the first core.RunCheck
	nextRunAt election.Instant
}

// A single run can fail on a busy host. A health check therefore has hangRetryTime to pass, and is run again every
// hangRetryInterval meanwhile.
const (
	hangRetryTime     = time.Second
	hangRetryInterval = 200 * time.Millisecond
)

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

// advance runs the health checks until they have passed. The stop hook must have ended, because a run could disturb
// it, or fail only because of it. If there is no verdict yet, advance returns when to call it again at the latest.
func (w *hangWatch) advance(s *core.NodeState, results map[string]core.CheckResult) (hangs bool, wakeAt election.Instant) {
	if w.since == 0 {
		w.since, w.firstGen = s.Now, s.NextGen()
	}
	unproven := slicesx.Filter(w.checks, func(c watchedCheck) bool {
		r := results[c.def.Name]
		return r.Request < w.firstGen || r.LastRun != core.RunPassed
	})
	if len(unproven) == 0 {
		return false, 0
	}
	if retryUntil := w.since.Add(hangRetryTime); s.Now < retryUntil {
		w.requestRuns(s, unproven)
		return false, min(w.nextRunAt, retryUntil)
	}
	for _, c := range unproven {
		r := results[c.def.Name]
		// A single failure from before the move says nothing about the service now.
		isOld := r.Request < w.firstGen && r.LastRun == core.RunFailed && c.lastRun == core.RunFailed
		if r.LastRun.IsFailure() && !isOld {
			return true, 0
		}
		wakeAt = max(wakeAt, w.since.Add(2*c.def.Timeout)) // a run that was in progress must end first
	}
	return false, core.IfFuture(s.Now, wakeAt)
}

func (w *hangWatch) requestRuns(s *core.NodeState, checks []watchedCheck) {
	if s.Now < w.nextRunAt {
		return
	}
	w.nextRunAt = s.Now.Add(hangRetryInterval)
	for _, c := range checks {
		s.Emit(core.RunCheck{Check: c.def.Name, Gen: s.NextGen(), Unlimited: true})
	}
}
