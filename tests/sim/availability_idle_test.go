package sim

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
)

// This file checks property 8 of docs/maintainers/availability.md for both oracles: a settled
// cluster holds no elections and writes no log entries.

// A raftProgress is the highest term and the highest log index on any running host.
type raftProgress struct {
	term, index uint64
	longestLog  *host
}

func (w *World) raftProgress() (p raftProgress) {
	for _, h := range w.hosts {
		if !h.isRunning() {
			continue
		}
		p.term = max(p.term, w.raft.Term(h.i))
		if index := w.raft.Last(h.i).Index; index > p.index {
			p.index = index
			p.longestLog = h
		}
	}
	return p
}

// lastCommand returns the newest entry of the longest log, or nil if that is not a command.
func (w *World) lastCommand(p raftProgress) *fsm.Command {
	log := w.raft.Log(p.longestLog.i)
	if len(log) == 0 {
		return nil
	}
	return log[len(log)-1].Command
}

// raftActivity describes the election or the log entry that lies between two moments, or returns
// "".
func (w *World) raftActivity(before, after raftProgress) string {
	switch {
	case after.term > before.term:
		return fmt.Sprintf("an election began term %d", after.term)
	case after.index > before.index:
		command, _ := json.Marshal(w.lastCommand(after)) // a command always has an encoding
		return fmt.Sprintf("log entry %d was written (%s)", after.index, command)
	}
	return ""
}

// historyDelay is how long the history may take to record the last move, with one failed proposal.
const historyDelay = 2 * time.Second

const wantIdle = "%s after the cluster had settled, want no elections and no log entries"

// checkIdle checks property 8 for the time since the progress was before.
func (o *availabilityOracle) checkIdle(before raftProgress) {
	if activity := o.raftActivity(before, o.raftProgress()); activity != "" && o.mustBeIdle() {
		o.reportMissf(wantIdle, activity)
	}
}

// mustBeIdle reports whether a majority can commit entries, all running hosts reach each other
// without loss, and property 2 allows no further move.
func (o *availabilityOracle) mustBeIdle() bool {
	running := slices.DeleteFunc(slices.Clone(o.hosts), func(h *host) bool { return !h.isRunning() })
	for _, h := range running {
		lacksPath := func(other *host) bool {
			return other != h && (!o.faults.isLossFree(h.i, other.i) || o.injected.areCrossed(h.i, other.i))
		}
		mayMove := func(g *watchedGroup) bool {
			return o.hasErraticLAN(g.link, h) || g.preempts && o.isCutOffUnknowingly(g.link, h)
		}
		if slices.ContainsFunc(running, lacksPath) || slices.ContainsFunc(o.groups[:], mayMove) {
			return false
		}
	}
	return slices.ContainsFunc(running, o.hasMajority)
}

// TestAvailabilityWithoutOwner applies the oracle to clusters with when_all_fail: release in which
// no host may own a group, and then to their repair. In every other run the service is dead
// everywhere, and in the rest each host has a reason of its own.
func TestAvailabilityWithoutOwner(t *testing.T) {
	reasons := []hostFaults{{failingCheck: true}, {drained: true}, {noCarrier: true}, {dead: true}}
	manyRuns(t, max(oracleSeeds()/8, 2*int(numTopologies)), func(seed uint64, trace bool) *Chaos {
		r := rand.New(rand.NewPCG(seed, 17))
		s := randomSetup(r)
		for s.topology != topology(seed/2%uint64(numTopologies)) {
			s = randomSetup(r)
		}
		s.whenAllFail = fsm.AllFailRelease
		var f faultSet
		for i := range s.topology.members() {
			f.hosts[i].failingCheck = true
			if seed%2 == 1 {
				f.hosts[i] = reasons[r.IntN(len(reasons))]
			}
		}
		return s.run(t, seed, trace, func(o *availabilityOracle) {
			o.judge(f)
			victim := &f.hosts[r.IntN(numVoters)]
			if r.IntN(2) == 0 {
				victim.dead = true
			} else {
				victim.hungDisk = true
			}
			o.judge(f)
			o.repair()
		})
	})
}

// maxHealthEventDelay is how long the history's rate limit can hold back a change of a health
// check.
const maxHealthEventDelay = time.Minute

// settleTime returns how long the cluster may react to a fault, or to an attempt to start a
// service.
func (o *serviceOracle) settleTime() time.Duration {
	return o.failoverTime() + ownerCheckDetection + o.attemptTime()
}

// checkIdle checks property 8. An attempt to start a service excuses log entries, but no election.
func (o *serviceOracle) checkIdle() {
	before := o.progress
	o.progress = o.raftProgress()
	changedAt := max(o.began, o.disturbedAt)
	if o.progress.term <= before.term {
		changedAt = max(changedAt, o.retriedAt)
	}
	settledFor := o.now - changedAt - o.settleTime()
	activity := o.raftActivity(before, o.progress)
	if activity == "" {
		return
	}
	c := o.lastCommand(o.progress)
	if isHealthEvent := c != nil && c.Report != nil && len(c.Report.HealthChanges) > 0; isHealthEvent {
		settledFor -= maxHealthEventDelay
	}
	if settledFor <= 0 {
		return
	}
	if o.firstActivityAt <= changedAt {
		o.firstActivityAt = o.now
	}
	o.lastActivityAt = o.now
	o.overduef(o.now-o.firstActivityAt, wantIdle, activity)
}

// trackRetry is called when g has a new assignment, or one of its hooks begins. That belongs to a
// retry if the service of g, or of a group that is together with it, has failed before: a host can
// be tried again an hour later, if the group prefers it.
func (o *serviceOracle) trackRetry(g *watchedService) {
	hasFailed := func(g *watchedService) bool { return g.failedAt != 0 || g.hasCrashed }
	if hasFailed(g) || slices.Contains(o.together, g) && slices.ContainsFunc(o.together, hasFailed) {
		o.retriedAt = o.now
	}
}

// isRestless reports whether the current state has had a miss of property 8, and must go on until
// the cluster has been idle for restTime.
func (o *serviceOracle) isRestless() bool {
	return o.lastActivityAt > o.began && o.now-o.lastActivityAt < restTime
}

// failEverywhere fails the ordinary health check on all members, which leaves each group with that
// check and when_all_fail: release without an owner. One host may lose power too.
func (o *serviceOracle) failEverywhere() {
	o.begin("the ordinary health check fails everywhere")
	for _, h := range o.members() {
		h.reportHealth(false)
	}
	if o.rand.IntN(3) == 0 {
		o.togglePower(o.hosts[o.rand.IntN(len(o.hosts))])
	}
}
