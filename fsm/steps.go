package fsm

import (
	"cmp"
	"slices"
)

// settle finds a node for every unit that must leave its node or has none. It removes all of them first, so that none is in the
// way of another where it does not stay.
func (p *plan) settle() {
	var lifted []*unit
	for i := range p.units {
		u := &p.units[i]
		u.at = nowhere
		switch at, stays := p.stays(u); {
		case !stays:
			lifted = append(lifted, u)
		case at != nowhere:
			p.load[at] += p.heft(u)
			u.at, u.byHand = at, p.byHand(u, at)
		}
	}
	for _, u := range lifted {
		if c, ok := p.best(u, func(c offer) bool { return c.harm < impossible }); ok {
			p.put(u, c.node, ReasonTogether)
		}
	}
}

// stays reports whether the unit stays where it is, and where that is. at is nowhere if no node should have it, or none can.
func (p *plan) stays(u *unit) (at int, ok bool) {
	at = p.anchor(u)
	if p.fit(u, at) {
		return at, true
	}
	least := p.least(u)
	if least <= triedInVain {
		// If all fit nodes have lately failed to open it, a move would only interrupt it, and it would come back.
		return at, least == triedInVain && p.served(u, at)
	}
	// From here on the unit has one group, or tied ones, because others are only one unit if a node is fit for them.
	serving := slices.ContainsFunc(u.able, func(g int) bool { return p.objection(g, at).Serves() })
	gives := serving && !slices.ContainsFunc(u.able, func(g int) bool { return !p.givesUp(g, at) })
	if serving && !gives {
		return at, true
	}
	if least < impossible {
		return nowhere, false
	}
	if gives {
		u.reason = ReasonAllFail
		return nowhere, true
	}
	return at, true
}

// givesUp reports whether a group has no owner rather than one that fails a check.
func (p *plan) givesUp(group, at int) bool {
	return p.groups[group].WhenAllFail == AllFailRelease && p.seen[at].Failing[p.groups[group].Name]
}

// served reports whether one node serves the whole unit.
func (p *plan) served(u *unit, at int) bool {
	return !slices.ContainsFunc(u.able, func(g int) bool {
		why := p.objection(g, at)
		return p.owner(g) != at || why != 0 && !why.Serves()
	})
}

func (p *plan) byHand(u *unit, at int) bool {
	return slices.ContainsFunc(u.members, func(g int) bool {
		return p.owner(g) == at && p.assigned(g).Reason == ReasonMove
	})
}

// movable reports whether a unit may be moved although it could stay. If its groups are separated from others for now, it stays,
// because a move would only separate them further.
func (p *plan) movable(u *unit) bool {
	return len(u.split) == 0 && p.fit(u, u.at)
}

// separate moves units away from those from which they have to be apart, if a node with fewer of these is fit. Of two such units,
// one that a person has put there moves last. After that the one moves first that gains more, and then the one that comes later
// in the document.
func (p *plan) separate() bool {
	type mover struct{ byHand, gain, unit int }
	var movers []mover
	for i := range p.units {
		u := &p.units[i]
		if c, ok := p.wayOut(u); ok {
			m := mover{gain: c.merit - p.merit(u, u.at), unit: i}
			if u.byHand {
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
		if c, ok := p.wayOut(u); ok { // this may have changed, because others have moved
			p.put(u, c.node, ReasonApart)
		}
	}
	return len(movers) > 0
}

// wayOut returns where a unit can go to be with fewer of those from which it has to be apart.
func (p *plan) wayOut(u *unit) (offer, bool) {
	if len(u.rival) == 0 || !p.movable(u) {
		return offer{}, false
	}
	now := p.count(u.rival, u.at)
	if now == 0 {
		return offer{}, false
	}
	return p.best(u, func(c offer) bool {
		return c.harm == harmless && c.rivals < now && p.settled(u, c.node)
	})
}

// improve moves units to nodes with a higher merit: at once if the present node is worse than usual, and otherwise if preempt
// allows it.
func (p *plan) improve() (moved bool) {
	for i := range p.units {
		u := &p.units[i]
		if !p.movable(u) {
			continue
		}
		down, why := p.down(u, u.at), ReasonPreempt
		if down {
			why = ReasonCheck
		} else if g := p.policy(u); g.placement() != PlacementPriority || !g.Preempt.Yes || u.byHand {
			continue
		}
		merit, rivals := p.merit(u, u.at), p.count(u.rival, u.at)
		if c, ok := p.best(u, func(c offer) bool {
			return c.merit > merit && c.harm == harmless && c.rivals <= rivals && (down || p.settled(u, c.node))
		}); ok {
			p.put(u, c.node, why)
			moved = true
		}
	}
	return moved
}

// balance moves units with placement spread and preempt away from the node that has most, and then from the next one. It moves
// one at a time, and only if the difference between the two nodes becomes smaller by more than the weight of the unit. A smaller
// gain is not worth a move, because two nodes would exchange groups whenever one of them has a little more.
func (p *plan) balance() bool {
	of := make(map[int][]*unit)
	for i := range p.units {
		u := &p.units[i]
		if g := p.policy(u); g.placement() == PlacementSpread && g.Preempt.Yes && !u.byHand && p.movable(u) {
			of[u.at] = append(of[u.at], u)
		}
	}
	moved := false
	for len(of) > 0 {
		fullest := nowhere
		for n := range p.nodes {
			if len(of[n]) > 0 && (fullest == nowhere || p.load[n] > p.load[fullest]) {
				fullest = n
			}
		}
		u := of[fullest][len(of[fullest])-1] // the one that comes later in the document goes first
		of[fullest] = of[fullest][:len(of[fullest])-1]
		if len(of[fullest]) == 0 {
			delete(of, fullest)
		}
		here := p.offer(u, u.at)
		if c, ok := p.best(u, func(c offer) bool {
			// The difference goes from d to |d-2w|. It becomes smaller by more than w if 2d > 3w.
			return 2*(here.tie-c.tie) > 3*p.heft(u) && c.harm == harmless && c.rivals <= here.rivals && c.merit >= here.merit && p.settled(u, c.node)
		}); ok {
			p.put(u, c.node, ReasonPreempt)
			moved = true
		}
	}
	return moved
}

// assigns turns the plan into commands, in the order in which it was made. So if only some of them are committed, the rest is
// still the same plan.
func (p *plan) assigns() []Assign {
	order := make([]*unit, 0, len(p.units))
	for i := range p.units {
		if u := &p.units[i]; u.step > 0 || len(u.members) > 1 && u.at != nowhere || u.reason == ReasonAllFail {
			order = append(order, u)
		}
	}
	slices.SortStableFunc(order, func(a, b *unit) int { return cmp.Compare(a.step, b.step) })
	var out []Assign
	for _, u := range order {
		for _, g := range u.members {
			var to InstanceID
			if u.at != nowhere {
				to = p.nodes[u.at].ID
			}
			a := p.assigned(g)
			why := p.reason(u, g)
			if u.at != nowhere && !slices.Contains(u.able, g) && p.givesUp(g, u.at) {
				to, why = InstanceID{}, ReasonAllFail
			}
			if a.Owner == to || p.v.Pending && why == ReasonTogether {
				continue // it is there already, or can wait
			}
			out = append(out, Assign{Group: p.groups[g].Name, Owner: to, Seen: a.Epoch, Reason: why})
		}
	}
	return out
}

// reason returns why one group of the unit is moved.
func (p *plan) reason(u *unit, group int) Reason {
	a, had := p.s.Assignments[p.groups[group].Name]
	switch {
	case u.reason == ReasonAllFail:
		return ReasonAllFail
	case !had, a.Owner.IsZero() && p.objection(group, u.at) != 0:
		return ReasonFirst
	case a.Owner.IsZero():
		return ReasonRestore
	}
	at := p.owner(group)
	if why := p.objection(group, at); why != 0 {
		return why
	}
	if at == p.anchor(u) && u.reason != 0 {
		return u.reason
	}
	return ReasonTogether
}
