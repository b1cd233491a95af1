package placement

import (
	"maps"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/mapsx"
)

// This file keeps a group on an owner that fails a health check until there is evidence that
// another node is better off. groups/checktrend.go describes how the nodes gather that evidence.

// placeWithEvidence returns the moves that fsm.Place proposes for v, without those that lack evidence.
// It also returns the latter.
//
// Dropping a move is not enough, because other moves may depend on it: those of groups that must be
// together or apart, and those that balance the load. Placement therefore runs again, on a view
// that rules the move out. Each repetition restricts a group further, at most twice per group.
func (p *Planner) placeWithEvidence(in *Inputs, v fsm.PlacementView) (moves []fsm.Assign, withheld []Withheld) {
	reports := &evidence{Inputs: in, nodeViews: v.Nodes}
	pinned := map[string]bool{}
	for moves = p.place(in.State, v); ; moves = fsm.Place(in.State, v) {
		before := len(withheld)
		for _, a := range moves {
			if o := reports.objectionTo(a); o != 0 && !pinned[a.Group] {
				withheld = append(withheld, Withheld{a, o})
			}
		}
		if len(withheld) == before {
			return slices.DeleteFunc(moves, func(a fsm.Assign) bool {
				return pinned[a.Group] && reports.objectionTo(a) != 0
			}), withheld
		}
		if before == 0 { // the planner has retained the original
			v.Nodes = maps.Clone(v.Nodes)
			v.Pinned = maps.Clone(v.Pinned)
			reports.nodeViews = v.Nodes
		}
		for _, w := range withheld[before:] {
			// Waiting for the best node's result keeps the choice independent of who answers first.
			// But a node that has answered badly must not block the next best one.
			target := v.Nodes[w.Owner]
			ranksLast := target.Unproven[w.Group] || target.Doubtful[w.Group] || v.Pinned[w.Group]
			if w.Objection.isAboutTarget() && !ranksLast {
				reports.markDoubtful(w.Assign)
			} else {
				mapsx.Set(&v.Pinned, w.Group, true)
				pinned[w.Group] = true
			}
		}
	}
}

func (o Objection) isAboutTarget() bool { return o == TargetDoubtful || o == TargetNoBetter }

// An evidence judges moves by the nodes' latest reports.
type evidence struct {
	*Inputs
	nodeViews map[fsm.InstanceID]fsm.NodeView
	preempt   map[string]fsm.Preempt // by group; nil until it is needed
}

// objectionTo returns why the move a lacks evidence, or zero. Moves for other reasons than a health
// check need none, and neither do those from an owner that reports no trend.
func (e *evidence) objectionTo(a fsm.Assign) Objection {
	if a.Reason != fsm.ReasonCheck {
		return 0
	}
	ownerID := e.Owner(a.Group)
	if !e.Nodes[ownerID].Heard {
		return 0 // the owner's report is outdated, and would block the move indefinitely
	}
	if n := e.nodeViews[ownerID]; n.NoAddress[a.Group] && !n.Failing[a.Group] {
		return 0 // the group should move whatever the weighted health checks say
	}
	owner := e.Nodes[ownerID].Reports[a.Group].Checks
	if owner.Trend == election.TrendUnsettled {
		return OwnerUnsettled
	}
	if owner.Trend != election.TrendFailing {
		return 0
	}
	target := e.Nodes[a.Owner].Reports[a.Group].Checks
	ownerFails := e.nodeViews[ownerID].Failing[a.Group] && !e.Starting[a.Group]
	switch {
	case target.Subject != owner.Subject && target.Subject != election.AllChecks:
		return TargetPending // no result, or one for other health checks
	case target.Trend == election.TrendDoubtful:
		return TargetDoubtful
	case target.Trend != election.TrendVerified:
		return TargetPending
	case !ownerFails && !e.isGainByWeights(a):
		return TargetNoBetter
	}
	return 0
}

// isGainByWeights reports whether a move from an owner with failing weighted health checks is
// useful: the target is healthier, or would preempt the owner anyway.
func (e *evidence) isGainByWeights(a fsm.Assign) bool {
	current := e.State.Assignments[a.Group]
	target := e.nodeViews[a.Owner]
	if target.Adjust[a.Group] > e.nodeViews[current.Owner].Adjust[a.Group] {
		return true
	}
	if e.preempt == nil {
		for _, g := range e.State.Document.Groups {
			mapsx.Set(&e.preempt, g.Name, g.Preempt)
		}
	}
	preempt := e.preempt[a.Group]
	return preempt.Yes && !current.Reason.SuspendsPreemption() && target.FitFor[a.Group] >= preempt.Delay
}

// markDoubtful marks every node that is known to be no better off than the owner of the group that a
// would move.
func (e *evidence) markDoubtful(a fsm.Assign) {
	for id, n := range e.nodeViews {
		a.Owner = id
		if e.objectionTo(a).isAboutTarget() {
			mapsx.Set(&n.Doubtful, a.Group, true)
			e.nodeViews[id] = n
		}
	}
}
