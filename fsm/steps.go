package fsm

import (
	"cmp"
	"slices"
)

// settle finds a node for every unit that must leave its node or has none. It removes all of them first, so that none is in the
// way of another where it does not stay.
func (p *plan) placeDisplaced() {
	var displaced []*unit
	for i := range p.units {
		u := &p.units[i]
		u.node = noNode
		switch node, stays := p.shouldStay(u); {
		case !stays:
			displaced = append(displaced, u)
		case node != noNode:
			p.load[node] += p.spreadWeight(u)
			u.node, u.manual = node, p.wasMovedManually(u, node)
		}
	}
	for _, u := range displaced {
		if c, ok := p.bestNode(u, func(c nodeRank) bool { return c.penalty < penaltyExcluded }); ok {
			p.move(u, c.node, ReasonTogether)
		}
	}
}

// stays reports whether the unit stays where it is, and where that is. at is nowhere if no node should have it, or none can.
func (p *plan) shouldStay(u *unit) (node int, ok bool) {
	node = p.currentNode(u)
	if p.isEligible(u, node) {
		return node, true
	}
	lowest := p.minPenalty(u)
	if lowest <= penaltyFailedOpen {
		// If all fit nodes have lately failed to open it, a move would only interrupt it, and it would come back.
		return node, lowest == penaltyFailedOpen && p.isServedBy(u, node)
	}
	// From here on the unit has one group, or tied ones, because others are only one unit if a node is fit for them.
	serving := slices.ContainsFunc(u.servable, func(g int) bool { return p.exclusionReason(g, node).Serves() })
	release := serving && !slices.ContainsFunc(u.servable, func(g int) bool { return !p.shouldRelease(g, node) })
	if serving && !release {
		return node, true
	}
	if lowest < penaltyExcluded {
		return noNode, false
	}
	if release {
		u.reason = ReasonAllFail
		return noNode, true
	}
	return node, true
}

// givesUp reports whether a group has no owner rather than one that fails a check.
func (p *plan) shouldRelease(group, node int) bool {
	return p.groups[group].WhenAllFail == AllFailRelease && p.nodeViews[node].Failing[p.groups[group].Name]
}

// served reports whether one node serves the whole unit.
func (p *plan) isServedBy(u *unit, node int) bool {
	return !slices.ContainsFunc(u.servable, func(g int) bool {
		reason := p.exclusionReason(g, node)
		return p.owner(g) != node || reason != 0 && !reason.Serves()
	})
}

func (p *plan) wasMovedManually(u *unit, node int) bool {
	return slices.ContainsFunc(u.members, func(g int) bool {
		return p.owner(g) == node && p.assignment(g).Reason == ReasonMove
	})
}

// movable reports whether a unit may be moved although it could stay. If its groups are separated from others for now, it stays,
// because a move would only separate them further.
func (p *plan) isMovable(u *unit) bool {
	return len(u.siblings) == 0 && p.isEligible(u, u.node)
}

// separate moves units away from those from which they have to be apart, if a node with fewer of these is fit. Of two such units,
// one that a person has put there moves last. After that the one moves first that gains more, and then the one that comes later
// in the document.
func (p *plan) enforceApart() bool {
	type mover struct{ byHand, gain, unit int }
	var movers []mover
	for i := range p.units {
		u := &p.units[i]
		if c, ok := p.nodeWithFewerConflicts(u); ok {
			m := mover{gain: c.score - p.unitScore(u, u.node), unit: i}
			if u.manual {
				m.byHand = 1
			}
			movers = append(movers, m)
		}
	}
	slices.SortFunc(movers, func(a, b mover) int {
		return cmp.Or(a.byHand-b.byHand, b.gain-a.gain, b.unit-a.unit)
	})
	for _, m := range movers {
		u := &p.units[m.unit]
		if c, ok := p.nodeWithFewerConflicts(u); ok { // this may have changed, because others have moved
			p.move(u, c.node, ReasonApart)
		}
	}
	return len(movers) > 0
}

// wayOut returns where a unit can go to be with fewer of those from which it has to be apart.
func (p *plan) nodeWithFewerConflicts(u *unit) (nodeRank, bool) {
	if len(u.apart) == 0 || !p.isMovable(u) {
		return nodeRank{}, false
	}
	conflicts := p.countOnNode(u.apart, u.node)
	if conflicts == 0 {
		return nodeRank{}, false
	}
	return p.bestNode(u, func(c nodeRank) bool {
		return c.penalty == penaltyNone && c.conflicts < conflicts && p.preemptDelayElapsed(u, c.node)
	})
}

// improve moves units to nodes with a higher merit: at once if the present node is worse than usual, and otherwise if preempt
// allows it.
func (p *plan) improveScores() (moved bool) {
	for i := range p.units {
		u := &p.units[i]
		if !p.isMovable(u) {
			continue
		}
		degraded, reason := p.isDegraded(u, u.node), ReasonPreempt
		if degraded {
			reason = ReasonCheck
		} else if g := p.policyGroup(u); g.placement() != PlacementPriority || !g.Preempt.Yes || u.manual {
			continue
		}
		curScore, conflicts := p.unitScore(u, u.node), p.countOnNode(u.apart, u.node)
		if c, ok := p.bestNode(u, func(c nodeRank) bool {
			return c.score > curScore && c.penalty == penaltyNone && c.conflicts <= conflicts && (degraded || p.preemptDelayElapsed(u, c.node))
		}); ok {
			p.move(u, c.node, reason)
			moved = true
		}
	}
	return moved
}

// balance moves units with placement spread and preempt away from the node that has most, and then from the next one. It moves
// one at a time, and only if the difference between the two nodes becomes smaller by more than the weight of the unit. A smaller
// gain is not worth a move, because two nodes would exchange groups whenever one of them has a little more.
func (p *plan) balanceLoad() bool {
	unitsByNode := make(map[int][]*unit)
	for i := range p.units {
		u := &p.units[i]
		if g := p.policyGroup(u); g.placement() == PlacementSpread && g.Preempt.Yes && !u.manual && p.isMovable(u) {
			unitsByNode[u.node] = append(unitsByNode[u.node], u)
		}
	}
	moved := false
	for len(unitsByNode) > 0 {
		busiest := noNode
		for n := range p.nodes {
			if len(unitsByNode[n]) > 0 && (busiest == noNode || p.load[n] > p.load[busiest]) {
				busiest = n
			}
		}
		u := unitsByNode[busiest][len(unitsByNode[busiest])-1] // the one that comes later in the document goes first
		unitsByNode[busiest] = unitsByNode[busiest][:len(unitsByNode[busiest])-1]
		if len(unitsByNode[busiest]) == 0 {
			delete(unitsByNode, busiest)
		}
		current := p.rankNode(u, u.node)
		if c, ok := p.bestNode(u, func(c nodeRank) bool {
			// The difference goes from d to |d-2w|. It becomes smaller by more than w if 2d > 3w.
			return 2*(current.tieBreak-c.tieBreak) > 3*p.spreadWeight(u) && c.penalty == penaltyNone && c.conflicts <= current.conflicts && c.score >= current.score && p.preemptDelayElapsed(u, c.node)
		}); ok {
			p.move(u, c.node, ReasonPreempt)
			moved = true
		}
	}
	return moved
}

// assigns turns the plan into commands, in the order in which it was made. So if only some of them are committed, the rest is
// still the same plan.
func (p *plan) commands() []Assign {
	order := make([]*unit, 0, len(p.units))
	for i := range p.units {
		if u := &p.units[i]; u.lastMove > 0 || len(u.members) > 1 && u.node != noNode || u.reason == ReasonAllFail {
			order = append(order, u)
		}
	}
	slices.SortStableFunc(order, func(a, b *unit) int { return cmp.Compare(a.lastMove, b.lastMove) })
	var out []Assign
	for _, u := range order {
		for _, g := range u.members {
			var to InstanceID
			if u.node != noNode {
				to = p.nodes[u.node].ID
			}
			a := p.assignment(g)
			reason := p.moveReason(u, g)
			if u.node != noNode && !slices.Contains(u.servable, g) && p.shouldRelease(g, u.node) {
				to, reason = InstanceID{}, ReasonAllFail
			}
			if a.Owner == to || p.view.Pending && reason == ReasonTogether {
				continue // it is there already, or can wait
			}
			out = append(out, Assign{Group: p.groups[g].Name, Owner: to, Seen: a.Epoch, Reason: reason})
		}
	}
	return out
}

// reason returns why one group of the unit is moved.
func (p *plan) moveReason(u *unit, group int) Reason {
	a, ok := p.state.Assignments[p.groups[group].Name]
	switch {
	case u.reason == ReasonAllFail:
		return ReasonAllFail
	case !ok, a.Owner.IsZero() && p.exclusionReason(group, u.node) != 0:
		return ReasonFirst
	case a.Owner.IsZero():
		return ReasonRestore
	}
	owner := p.owner(group)
	if reason := p.exclusionReason(group, owner); reason != 0 {
		return reason
	}
	if owner == p.currentNode(u) && u.reason != 0 {
		return u.reason
	}
	return ReasonTogether
}
