package sim

import (
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/votes"
)

// This file models the upgrade of a cluster that builds below fsm.MinLevel have formed; see
// Env.OldBuilds. An old build is today's agent at format version 0, which stops when that is raised.

// migrationInterval is how often an upgraded process takes a step of the migration. The daemon also
// takes one after each change, but a story needs time to act between an election and the raise.
const migrationInterval = 50 * time.Millisecond

// buildOf returns what h knows about the build of another host, or about its own.
func (h *host) buildOf(other *host) votes.Build {
	w := h.w
	build := votes.Build{
		Known: other == h || w.raftReachable(h.i, other.i) && w.raftReachable(other.i, h.i),
		Voter: w.raft.Configuration(h.i).Voters.Has(other.i),
	}
	if !other.runsOldBuild {
		build.Level = fsm.Level
	}
	return build
}

// isMigrating reports whether h runs today's build, and has not stored the raise to fsm.MinLevel.
func (h *host) isMigrating() bool {
	return h.w.env.OldBuilds && !h.runsOldBuild && h.w.raft.StoredState(h.i).Level < fsm.MinLevel
}

func (h *host) mayUseRaftWith(other *host) bool {
	return !h.isMigrating() || votes.MayUseRaftBeforeRaise(h.buildOf(other))
}

// migrate schedules the next step of the migration, like cluster.Member.migrate. waited is for how long
// the process has known a leader.
func (h *host) migrate(waited time.Duration) {
	if !h.isMigrating() {
		return
	}
	w := h.w
	h.afterIfAlive(migrationInterval, func() {
		var builds []votes.Build
		for _, other := range w.hosts {
			builds = append(builds, h.buildOf(other))
		}
		if i := votes.FindOldMember(builds); i >= 0 && h.isMigrating() {
			w.tracef("n%d exits: n%d runs an old build", h.i+1, i+1)
			h.kill()
			return
		}
		leader := w.raft.Leader(h.i)
		if leader.Server < 0 {
			h.migrate(0)
			return
		}
		if h.isMigrating() && votes.MayRaise(builds, leader.Self, waited) {
			w.propose(h, fsm.Command{Raise: &fsm.Raise{Level: fsm.MinLevel}}, func(error) {})
		}
		h.migrate(waited + migrationInterval)
	})
}

// stopIfOutdated ends an old build that has applied a higher format version than it supports.
func (h *host) stopIfOutdated() {
	if h.runsOldBuild && h.w.state(h).Level > 0 {
		h.w.tracef("n%d stops at the raise: it runs an old build", h.i+1)
		h.kill()
	}
}

// storyBuild implements `build H old|new`.
func storyBuild(_ *Story, a storyArgs) {
	h := a.host(0)
	if h.alive {
		a.failf("cannot replace the build of n%d: it is running", h.i+1)
	}
	h.runsOldBuild = a.word(1) == "old"
}
