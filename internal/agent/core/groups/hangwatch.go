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
	checks []*watchedCheck

	// The other fields are zero until the stop hook has failed.
	since    election.Instant
	firstGen uint64 // lower than that of every core.RunCheck
}

// A single run can fail on a busy host. A health check therefore has hangRetryTime to pass, and is run again after each
// failure meanwhile, at most once per hangRetryInterval.
const (
	hangRetryTime     = time.Second
	hangRetryInterval = 200 * time.Millisecond
)

// A watchedCheck is a health check that was passing when the move began.
type watchedCheck struct {
	def     *fsm.Check
	lastRun core.RunOutcome // as of then

	gen       uint64 // of the latest core.RunCheck; zero before the first
	nextRunAt election.Instant
}

// newHangWatch watches those of the group's health checks that pass, and should continue to without the VIPs.
func (e *groupEnv) newHangWatch() (w hangWatch) {
	isVIP := func(a netip.Addr) bool { return slices.Contains(e.def.Addrs(), a) }
	for _, def := range e.comparableChecks() {
		r := e.groups.healthChecks.results[def.Name]
		if r.Pass && r.LastRun != 0 && !slices.ContainsFunc(def.LiteralTargets(), isVIP) {
			w.checks = append(w.checks, &watchedCheck{def: def, lastRun: r.LastRun})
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
	unproven := slicesx.Filter(w.checks, func(c *watchedCheck) bool {
		r := results[c.def.Name]
		return r.Request < w.firstGen || r.LastRun != core.RunPassed
	})
	if len(unproven) == 0 {
		return false, 0
	}
	if retryUntil := w.since.Add(hangRetryTime); s.Now < retryUntil {
		wakeAt = retryUntil
		for _, c := range unproven {
			wakeAt = core.Earliest(wakeAt, c.requestRun(s, results[c.def.Name]))
		}
		return false, wakeAt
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

// requestRun runs the health check, whose latest result is r, or returns when it may. It makes one request at a time,
// because a run that was left over would coincide with the before_active hook.
func (c *watchedCheck) requestRun(s *core.NodeState, r core.CheckResult) (wakeAt election.Instant) {
	switch {
	case r.Request < c.gen:
	case s.Now < c.nextRunAt:
		return c.nextRunAt
	default:
		c.gen, c.nextRunAt = s.NextGen(), s.Now.Add(hangRetryInterval)
		s.Emit(core.RunCheck{Check: c.def.Name, Gen: c.gen, Unlimited: true})
	}
	return 0
}
