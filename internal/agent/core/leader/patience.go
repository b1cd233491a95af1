package leader

import (
	"iter"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// A fitnessKey is a node and a group that it may hold.
type eligibilityKey struct {
	node  fsm.InstanceID
	group string
}

// patient returns the groups that move to a better node only when that has been fit for some time.
func (lc *Controller) delayedPreemptGroups() iter.Seq[*fsm.Group] {
	return func(yield func(*fsm.Group) bool) {
		for i := range lc.State.Document.Groups {
			if g := &lc.State.Document.Groups[i]; hasPreemptDelay(*g) && !yield(g) {
				return
			}
		}
	}
}

func hasPreemptDelay(g fsm.Group) bool { return g.Preempt.Yes && g.Preempt.Delay > 0 }

// DocumentChanged starts to count the time for groups that have begun to wait for a better node, and notes whether
// there are new checks.
func (lc *Controller) OnDocumentChanged(prev fsm.Document) {
	lc.documentIndex, lc.DocumentAppliedAt = lc.State.Index, lc.Now
	for g := range lc.delayedPreemptGroups() {
		if old, known := prev.Group(g.Name); !known || !hasPreemptDelay(old) {
			for id := range lc.State.Nodes {
				lc.lastIneligible[eligibilityKey{id, g.Name}] = lc.Now
			}
		}
	}
	lc.newChecks = slices.ContainsFunc(lc.State.Document.Checks, func(k fsm.Check) bool {
		return !slices.ContainsFunc(prev.Checks, func(old fsm.Check) bool { return old.Name == k.Name })
	})
}

// WatchFitness notes at each tick which nodes are not fit for which groups. A node that hears no majority does not
// judge, because to it all others seem to be lost.
func (lc *Controller) TrackEligibility() {
	if !slices.ContainsFunc(lc.State.Document.Groups, hasPreemptDelay) || !lc.CanDetectFailures(lc.Now) {
		return
	}
	v := lc.View()
	if lc.isDocumentRecent() {
		v = lc.reportedView() // a node that has an earlier document for a moment is not unfit because of that
	}
	if lc.areChecksPending() {
		clearCheckResults(&v) // the nodes get the first result of a check at different times, and that must not look like a recovery
	}
	for g := range lc.delayedPreemptGroups() {
		for id := range lc.State.Nodes {
			if !fsm.Well(lc.State, v, g, id) {
				lc.lastIneligible[eligibilityKey{id, g.Name}] = lc.Now
			}
		}
	}
	for f := range lc.lastIneligible {
		_, known := lc.State.Nodes[f.node]
		if _, still := lc.State.Document.Group(f.group); !known || !still {
			delete(lc.lastIneligible, f)
		}
	}
}

// NoteBroken notes that a node is not fit for any group, or was not a moment ago.
func (lc *Controller) MarkIneligible(id fsm.InstanceID) {
	for g := range lc.delayedPreemptGroups() {
		lc.lastIneligible[eligibilityKey{id, g.Name}] = lc.Now
	}
}

// fitFor adds to a node's view how long it has been fit for each patient group. That is never longer than this process
// has been running.
func (lc *Controller) addEligibleDurations(id fsm.InstanceID, n *fsm.NodeView) {
	for g := range lc.delayedPreemptGroups() {
		setLazy(&n.FitFor, g.Name, lc.Since(max(lc.StartedAt, lc.lastIneligible[eligibilityKey{id, g.Name}])))
	}
}

// HeardOfGroup notes at once that a node says it is unfit for a group, because that can be over by the next tick.
func (lc *Controller) OnGroupReport(from fsm.InstanceID, s election.GroupState) {
	if s.Unfit != 0 && !(s.Unfit == election.UnfitCheck && lc.areChecksPending()) {
		lc.lastIneligible[eligibilityKey{from, s.Group}] = lc.Now
	}
}
