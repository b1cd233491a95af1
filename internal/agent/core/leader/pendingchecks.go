package leader

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/placement"
	"github.com/quorate/quorate/internal/protocol/feature"
	"github.com/quorate/quorate/internal/util/mapsx"
)

// A node reports a health check without a first result as failing, and marks that report as pending. A
// decision that is not urgent waits for the result. The node whose health check happens to be the fastest
// would otherwise get the group, and keep it unless the group has preempt.

// maxFirstResultWait limits that wait.
const maxFirstResultWait = 5 * time.Second

// A firstResultWatch tracks the groups for which some node has yet to report a first result.
type firstResultWatch struct {
	since      map[string]election.Instant // by group
	level      uint8                       // the cluster format version
	levelIndex uint64                      // a node that has applied this index knows that version
}

// trackFormatVersion records the log index at which this node first saw the current format version.
// A node that has not applied that index may still report in the earlier format. It must be called
// before each decision.
func (w *firstResultWatch) trackFormatVersion(st *fsm.State) {
	if w.level != st.Level {
		w.level = st.Level
		w.levelIndex = st.Index
	}
}

// trackFirstResults starts the wait for the groups that have just become pending, and ends it for the others.
func (c *Controller) trackFirstResults(in *placement.Inputs) {
	var next map[string]election.Instant
	for group := range c.pendingGroups(in) {
		carryOver(&next, c.firstResults.since, group, c.shared.Now)
	}
	c.firstResults.since = next
}

// pendingGroups returns the groups for which a possible owner has yet to report a first result.
func (c *Controller) pendingGroups(in *placement.Inputs) (groups map[string]bool) {
	for id, n := range in.Nodes {
		// A new cluster starts at a format version in which a node cannot mark a result as pending.
		// A missing result then looks like a failure. For a group's first assignment, the leader
		// therefore treats every failure and every weight as possibly pending.
		canMark := feature.CheckTrends.In(c.firstResults.level) && n.Applied >= c.firstResults.levelIndex
		for group, r := range n.Reports {
			mayBePending := !canMark && in.IsNew(group) && (r.Unfit == election.UnfitCheckFailed || r.Adjust != 0)
			if !n.Alive || !r.Checks.Pending && !mayBePending {
				continue
			}
			if g := c.shared.Group(group); g != nil && eligibility.IsAllowed(in.State, in.State.Nodes[id], g) {
				mapsx.Set(&groups, group, true)
			}
		}
	}
	return groups
}

// addAwaitedChecks sets in.AwaitsChecks. Groups that must be together wait together.
func (c *Controller) addAwaitedChecks(in *placement.Inputs) {
	awaited := c.pendingGroups(in)
	for group := range awaited {
		if since, known := c.firstResults.since[group]; known && c.shared.Since(since) >= maxFirstResultWait {
			delete(awaited, group)
		}
	}
	if len(awaited) == 0 {
		return
	}
	groups := in.State.Document.Groups
	roots := in.State.Document.AffinityRoots()
	awaitedRoots := map[int]bool{}
	for i := range groups {
		awaitedRoots[roots[i]] = awaitedRoots[roots[i]] || awaited[groups[i].Name]
	}
	for i := range groups {
		// An owner whose service has failed to start does not serve, so its replacement is a failover.
		name := groups[i].Name
		if awaitedRoots[roots[i]] && !in.Nodes[in.Owner(name)].Reports[name].StartFailed {
			mapsx.Set(&in.AwaitsChecks, name, true)
		}
	}
}
