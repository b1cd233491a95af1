package leader

import (
	"fmt"
	"maps"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// This file keeps a group on an owner that fails a health check until there is evidence that
// another node is better off. groups/checktrend.go describes how the nodes gather that evidence.

// An objection is the reason why a move lacks evidence. Zero means that the move may be made.
type objection uint8

const (
	_              objection = iota
	ownerUnsettled           // the failure on the owner has not been confirmed, or is ending
	targetPending            // the target has yet to run the health check
	targetDoubtful           // the health check has recently failed on the target too
	targetNoBetter           // the weights lower the target's priority at least as much
)

// A withheldMove is a move that fsm.Place proposed, and the reason why it is not made.
type withheldMove struct {
	fsm.Assign
	objection objection
}

// placeWithEvidence returns the moves that place proposes for v, without those that lack evidence.
// It also returns the latter, in the order in which they were withheld.
//
// Dropping a move is not enough, because other moves may depend on it: those of groups that must be
// together or apart, and those that balance the load. Placement therefore runs again, on a view
// that rules the move out. Each repetition restricts a group further, at most twice per group.
func (c *Controller) placeWithEvidence(
	v fsm.PlacementView, place func(fsm.PlacementView) []fsm.Assign,
) (moves []fsm.Assign, withheld []withheldMove) {
	reports := &evidence{Controller: c, view: v}
	pinned := map[string]bool{}
	for {
		moves = place(v)
		before := len(withheld)
		for _, a := range moves {
			if o := reports.objectionTo(a); o != 0 && !pinned[a.Group] {
				withheld = append(withheld, withheldMove{a, o})
			}
		}
		if len(withheld) == before {
			return slices.DeleteFunc(moves, func(a fsm.Assign) bool {
				return pinned[a.Group] && reports.objectionTo(a) != 0
			}), withheld
		}
		if before == 0 {
			v = cloneForRestriction(v)
		}
		for _, w := range withheld[before:] {
			// Waiting for the best node's result keeps the choice independent of who answers first.
			// But a node that has answered badly must not block the next best one.
			if w.objection.isAboutTarget() && !v.Nodes[w.Owner].Unproven[w.Group] {
				reports.rankDoubtfulLast(v, w.Assign)
			} else {
				c.pinToOwner(v, w.Group)
				pinned[w.Group] = true
			}
		}
	}
}

func (o objection) isAboutTarget() bool { return o == targetDoubtful || o == targetNoBetter }

// An evidence judges moves by the nodes' latest reports.
type evidence struct {
	*Controller
	view    fsm.PlacementView      // as reported, without the restrictions of placeWithEvidence
	preempt map[string]fsm.Preempt // by group; nil until it is needed
}

// objectionTo returns why the move a lacks evidence, or zero. Moves for other reasons than a health
// check need none, and neither do those from an owner that reports no trend.
func (e *evidence) objectionTo(a fsm.Assign) objection {
	if a.Reason != fsm.ReasonCheck {
		return 0
	}
	ownerID := e.shared.GroupOwner(a.Group)
	if ownerID != e.shared.Self.ID && !e.shared.ReceivesFrom(ownerID) {
		return 0 // the owner's report is outdated, and would block the move indefinitely
	}
	owner := e.LastReport(ownerID, a.Group).Checks
	if owner.Trend == election.TrendUnsettled {
		return ownerUnsettled
	}
	if owner.Trend != election.TrendFailing {
		return 0
	}
	target := e.LastReport(a.Owner, a.Group).Checks
	switch {
	case target.Subject != owner.Subject && target.Subject != election.AllChecks:
		return targetPending // no result, or one for other health checks
	case target.Trend == election.TrendDoubtful:
		return targetDoubtful
	case target.Trend != election.TrendVerified:
		return targetPending
	case !e.view.Nodes[ownerID].Failing[a.Group] && !e.isGainByWeights(a):
		return targetNoBetter
	}
	return 0
}

// hasUninformedTarget reports whether a would take a group from an owner that keeps serving, and give it
// to a node that may share the owner's problem without having reported it. A node that returns from a
// partition is reachable before its new report has arrived. One that has just started, and so is not
// ready to vote, has yet to compare its LANs with those of its peers.
func (c *Controller) hasUninformedTarget(a fsm.Assign) bool {
	isPreemption := a.Reason == fsm.ReasonPreempt
	if a.Owner.IsZero() || a.Owner == c.shared.Self.ID || !isPreemption && !a.Reason.OwnerKeepsServing() {
		return false
	}
	target := c.shared.Peer(a.Owner)
	switch {
	case !c.shared.HasRecentReport(c.shared.Now, a.Owner):
		return true
	case isPreemption: // a node that still takes itself for the owner reports no doubts about its LAN
		return target.Applied < c.shared.State.Assignments[a.Group].Epoch
	}
	return a.Reason == fsm.ReasonNoLAN && !target.Health.VoterReady
}

// isGainByWeights reports whether a move from an owner with failing weighted health checks is
// useful: the target is healthier, or would preempt the owner anyway.
func (e *evidence) isGainByWeights(a fsm.Assign) bool {
	current := e.shared.State.Assignments[a.Group]
	target := e.view.Nodes[a.Owner]
	if target.Adjust[a.Group] > e.view.Nodes[current.Owner].Adjust[a.Group] {
		return true
	}
	if e.preempt == nil {
		for _, g := range e.shared.State.Document.Groups {
			setLazy(&e.preempt, g.Name, g.Preempt)
		}
	}
	preempt := e.preempt[a.Group]
	return preempt.Yes && current.Reason != fsm.ReasonMove && target.FitFor[a.Group] >= preempt.Delay
}

// cloneForRestriction returns a copy of v that rankDoubtfulLast and pinToOwner may modify.
func cloneForRestriction(v fsm.PlacementView) fsm.PlacementView {
	v.Nodes = maps.Clone(v.Nodes)
	for id, n := range v.Nodes {
		n.Failing = maps.Clone(n.Failing)
		n.Unproven = maps.Clone(n.Unproven)
		v.Nodes[id] = n
	}
	return v
}

// rankDoubtfulLast changes v so that placement avoids every node that is known to be no better off
// than the owner of the group that a would move.
func (e *evidence) rankDoubtfulLast(v fsm.PlacementView, a fsm.Assign) {
	for id, n := range v.Nodes {
		a.Owner = id
		if e.objectionTo(a).isAboutTarget() {
			setLazy(&n.Unproven, a.Group, true)
			v.Nodes[id] = n
		}
	}
}

// pinToOwner changes v so that the group stays on its owner, unless a group that it must be
// together with has to move.
func (c *Controller) pinToOwner(v fsm.PlacementView, group string) {
	for id, n := range v.Nodes {
		if id == c.shared.GroupOwner(group) {
			delete(n.Failing, group)
		} else {
			setLazy(&n.Unproven, group, true)
		}
		v.Nodes[id] = n
	}
}

// explainEvidence corrects e, which fsm.Explain derived from v, if the leader withholds the move
// that e announces.
func (c *Controller) explainEvidence(e *fsm.Explanation, v fsm.PlacementView) {
	place := func(v fsm.PlacementView) []fsm.Assign { return fsm.Place(c.shared.State, v) }
	moves, withheld := c.placeWithEvidence(v, place)
	i := slices.IndexFunc(withheld, func(w withheldMove) bool {
		return w.Group == e.Group || slices.Contains(e.Together, w.Group)
	})
	if i < 0 {
		return
	}
	first := withheld[i]
	outcome := "the group stays on " + e.Owner + " for now"
	if j := slices.IndexFunc(moves, func(a fsm.Assign) bool { return a.Group == e.Group }); j >= 0 {
		outcome = "the group is moving to " + c.shared.NodeName(moves[j].Owner)
	}
	e.Next = []string{fmt.Sprintf("%s: a health check of %s fails on %s, %s",
		outcome, first.Group, e.Owner, first.objection.describe(c.shared.NodeName(first.Owner)))}
}

// describe completes the sentence "a health check fails on the owner".
func (o objection) describe(target string) string {
	switch o {
	case ownerUnsettled:
		return "but the failure is too recent or may be ending; waiting for its next runs"
	case targetPending:
		return "and " + target + " has yet to confirm that it passes there"
	case targetDoubtful:
		return "but it has just failed on " + target + " too, so the cause may be shared"
	}
	return "but the weights lower the priority of " + target + " at least as much"
}
