package placement

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// peerDetailsHint follows the description of a reason of which only the kind is known.
const peerDetailsHint = "; run `quorate status` on that node for details"

// Explain describes why a group is on its owner, and what Decide does with the group.
//
// The caller has the details of the group's failing health checks on the nodes in detailed, so Explain
// omits its own description for those nodes.
func Explain(in *Inputs, group string, detailed ...string) (fsm.Explanation, error) {
	if !in.State.Formed() {
		return fsm.Explanation{}, fsm.ErrNotFormed
	}
	d := Decide(in)
	underWay := d.Moves
	for _, w := range d.Withheld {
		if w.Objection == AlreadyProposed {
			underWay = append(underWay, w.Assign)
		}
	}
	e, err := fsm.ExplainMoves(in.State, in.View(), group, underWay)
	if err != nil {
		return e, err
	}
	for i := range e.Candidates {
		c := &e.Candidates[i]
		in.addObstacles(c, &e, slices.Contains(detailed, c.Name))
	}
	if text := in.describeWithheld(&e, d.Withheld, underWay); text != "" {
		e.Next = []string{text}
	}
	if in.Uninformed {
		e.Next = []string{"this node cannot tell whether the group will move: it has no quorum, or has only just " +
			"regained it; `quorate status` lists the unreachable voters"}
	}
	return e, nil
}

// addObstacles adds the verdicts on the candidate c for the groups of e.
func (in *Inputs) addObstacles(c *fsm.Candidate, e *fsm.Explanation, isDetailed bool) {
	node, _ := in.State.NodeByName(c.Name)
	why := []string{}
	if in.Owner(e.Group) == node.ID {
		why = append(why, "owns the group")
	}
	names := slicesx.Set(e.Together)
	names[e.Group] = true
	groups := in.State.Document.Groups
	for i := range groups {
		if !names[groups[i].Name] {
			continue
		}
		for _, o := range in.Verdict(node, &groups[i]) {
			if text := describeObstacle(o, e.Group, isDetailed); !slices.Contains(why, text) {
				why = append(why, text)
			}
			isListed := o.Effect >= eligibility.Failing || o.Effect == eligibility.LacksAddress
			if o.Unfit != 0 && isListed && !slices.Contains(c.Unfit, o.Name) {
				c.Unfit = append(c.Unfit, o.Name)
			}
		}
	}
	c.Why = append(why, c.Why...)
}

// describeObstacle describes o in the explanation of a group, without the node's name.
func describeObstacle(o eligibility.Obstacle, group string, isDetailed bool) string {
	if o.Group.Name != group {
		return o.Predicate(o.Group.Name+" (which moves with this group)") + describeDetail(o)
	}
	if isDetailed && o.Unfit == election.UnfitCheckFailed {
		return o.Predicate("this group")
	}
	return o.Predicate("this group") + describeDetail(o)
}

func describeDetail(o eligibility.Obstacle) string {
	text := humanize.Prefixed(": ", o.Detail())
	if text != "" && o.Cause == "" {
		text += peerDetailsHint
	}
	return text
}

const checksPendingText = "the leader waits a few seconds for the first results of the health checks on all nodes"

// describeWithheld returns why the group of e does not move as fsm.Place alone would have it, or "".
func (in *Inputs) describeWithheld(e *fsm.Explanation, withheld []Withheld, underWay []fsm.Assign) string {
	outcome := "the group stays on " + e.Owner + " for now"
	if e.Owner == "" {
		outcome = "the group has no owner yet"
	}
	a, isMoving := slicesx.Find(underWay, func(a fsm.Assign) bool { return a.Group == e.Group })
	if isMoving {
		outcome = "the group is moving to " + in.State.NameOf(a.Owner)
	}
	w, found := slicesx.Find(withheld, func(w Withheld) bool {
		isRelated := w.Group == e.Group || slices.Contains(e.Together, w.Group)
		return isRelated && w.Objection != AlreadyProposed
	})
	switch {
	case found:
		return outcome + ": " + in.describeObjection(w)
	case in.AwaitsChecks[e.Group] && !isMoving:
		return outcome + ": " + checksPendingText
	case in.Starting[e.Group] && !isMoving:
		return outcome + ": no health check or preference moves the group while its before_active hook is running"
	}
	return ""
}

func (in *Inputs) describeObjection(w Withheld) string {
	target := in.State.NameOf(w.Owner)
	checkFails := fmt.Sprintf("a health check of %s fails on %s, ", w.Group, in.State.NameOf(in.Owner(w.Group)))
	shouldMove := fmt.Sprintf("%s should move%s (%s), ", w.Group, humanize.Prefixed(" to ", target), w.Reason)
	switch w.Objection {
	case OwnerUnsettled:
		return checkFails + "but the failure is too recent or may be ending; waiting for its next runs"
	case TargetPending:
		return checkFails + "and " + target + " has yet to confirm that it passes there"
	case TargetDoubtful:
		return checkFails + "but it has just failed on " + target + " too, so the cause may be shared"
	case TargetNoBetter:
		return checkFails + "but the weights lower the priority of " + target + " at least as much"
	case TargetUninformed:
		return shouldMove + "but " + target + " has yet to report that it is better off"
	case ConfigPending:
		return shouldMove + "but the nodes are still catching up with a configuration change"
	case ChecksPending:
		return shouldMove + "but " + checksPendingText
	case FaultFollows:
		return shouldMove + fmt.Sprintf("but the failover is delayed by up to %s, because the fault has moved with "+
			"the VIP, as a traffic flood does", in.Delayed[w.Group])
	case ContactPending:
		return shouldMove + "but the leader first makes sure that it still reaches " + target
	}
	return shouldMove + "but waits until other groups have come up"
}
