package fsm

import (
	"cmp"
	"slices"
)

// nowhere is the place of a unit that has no owner, or an owner that the state does not know.
const nowhere = -1

// A plan is what Place works on. It has where everything is, and where it has to go.
//
// The steps come to an end. settle moves every unit for which that is possible to a node that is fit, and no later step moves one
// to a node that is not. Of the later steps, separate reduces the number of pairs on one node that have to be apart. improve
// raises the sum of merits and adds no such pair. balance reduces the sum of the squares of the loads, adds no such pair, and
// lowers no merit. So no arrangement comes back.
type plan struct {
	s      *State
	v      View
	groups []Group            // those of the document
	nodes  []Node             // by name
	seen   []NodeView         // of nodes
	number map[InstanceID]int // of nodes
	units  []unit
	load   []int          // for each of nodes, the weight of its units with placement spread
	weight map[string]int // those of the document's checks
	steps  int            // units moved so far
}

// A unit is placed as a whole. It is a group, or all groups that are together.
type unit struct {
	members []int // indexes of groups, in their order; the policy of the first one counts
	// able has those of the members by which nodes are judged. That is all of them, unless they are tied and no node can serve all.
	able   []int
	at     int   // the index of the node where it has to be
	rival  []int // indexes of the units from which it has to be apart
	split  []int // indexes of the units with which it would be together if a node were fit for all
	byHand bool  // a person put it where it is
	reason Reason
	step   int // of plan.steps when it was moved last
}

func newPlan(s *State, v View) *plan {
	p := &plan{s: s, v: v, groups: s.Document.Groups, number: make(map[InstanceID]int, len(s.Nodes))}
	p.nodes = ByName(s.Nodes)
	p.seen = make([]NodeView, len(p.nodes))
	p.load = make([]int, len(p.nodes))
	for i, n := range p.nodes {
		p.seen[i], p.number[n.ID] = v.Nodes[n.ID], i
	}
	p.weight = make(map[string]int, len(s.Document.Checks))
	for _, c := range s.Document.Checks {
		p.weight[c.Name] = c.Weight
	}
	p.makeUnits()
	p.makeRivals()
	return p
}

// makeUnits makes one unit of all groups that have to be together, if one node can serve them all. If none can, or if one has just failed
// to, it divides them: it is better to serve an address apart from the others than not at all.
func (p *plan) makeUnits() {
	sets := make([][]int, len(p.groups)) // the groups that have to be together, at the place of the first of them
	for i, first := range p.s.Document.Heads() {
		sets[first] = append(sets[first], i)
	}
	p.units = make([]unit, 0, len(p.groups))
	var tied []int
	for _, set := range sets {
		u := unit{members: set, able: set}
		switch {
		case len(set) == 0: // the group is in the set of an earlier one
		case len(set) == 1, p.least(&u) == harmless, p.least(&u) == triedInVain && p.served(&u, p.anchor(&u)):
			p.units = append(p.units, u)
		default:
			if tied == nil {
				tied = p.s.Document.tied()
			}
			p.divide(set, tied)
		}
	}
}

// divide makes a unit of each group of a set. Only tied groups remain one unit.
func (p *plan) divide(set, tied []int) {
	first := len(p.units)
	for _, head := range set {
		if tied[head] == head {
			part := slices.DeleteFunc(slices.Clone(set), func(g int) bool { return tied[g] != head })
			p.units = append(p.units, unit{members: part, able: p.ableOf(part)})
		}
	}
	for i := first; i < len(p.units); i++ {
		for other := first; other < len(p.units); other++ {
			if other != i {
				p.units[i].split = append(p.units[i].split, other)
			}
		}
	}
}

// ableOf returns those of some tied groups that one node can serve. It takes the node that can serve the most, and their present
// owner if no other can serve more. If none can serve any, all of them count.
func (p *plan) ableOf(tied []int) []int {
	at := p.anchor(&unit{members: tied})
	for most := range impossible {
		var able []int
		for n := range p.nodes {
			can := slices.DeleteFunc(slices.Clone(tied), func(g int) bool { return p.harm(&unit{able: []int{g}}, n) > most })
			if len(can) > len(able) || len(can) == len(able) && n == at {
				able = can
			}
		}
		if len(able) > 0 {
			return able
		}
	}
	return tied
}

// makeRivals notes which units have to be apart. It does not matter which of the two groups says so.
func (p *plan) makeRivals() {
	if !slices.ContainsFunc(p.groups, func(g Group) bool { return len(g.Apart) > 0 }) {
		return
	}
	of := map[string]int{}
	for i := range p.units {
		for _, g := range p.units[i].members {
			of[p.groups[g].Name] = i
		}
	}
	for i := range p.groups {
		mine := of[p.groups[i].Name]
		for _, name := range p.groups[i].Apart {
			if other, ok := of[name]; ok && other != mine {
				p.units[mine].rival = append(p.units[mine].rival, other)
				p.units[other].rival = append(p.units[other].rival, mine)
			}
		}
	}
	for i := range p.units {
		slices.Sort(p.units[i].rival)
		p.units[i].rival = slices.Compact(p.units[i].rival)
	}
}

// assigned returns what the state says of a group.
func (p *plan) assigned(group int) Assignment { return p.s.Assignments[p.groups[group].Name] }

// owner returns the node on which a group is now, or nowhere.
func (p *plan) owner(group int) int {
	if n, ok := p.number[p.assigned(group).Owner]; ok {
		return n
	}
	return nowhere
}

// anchor returns where the unit is. If its groups are on several nodes, the one counts that was moved last.
func (p *plan) anchor(u *unit) int {
	at, newest := nowhere, uint64(0)
	for _, g := range u.members {
		a := p.assigned(g)
		if n := p.owner(g); n != nowhere && a.Epoch >= newest {
			at, newest = n, a.Epoch
		}
	}
	return at
}

// policy returns the group whose policy counts for the unit.
func (p *plan) policy(u *unit) *Group { return &p.groups[u.members[0]] }

// objection returns the reason why one group should not be on a node. It may be there already.
func (p *plan) objection(group, n int) Reason {
	if n == nowhere {
		return ReasonGone
	}
	why := objection(p.s, p.nodes[n], p.seen[n], &p.groups[group])
	if (why == 0 || why.Serves()) && p.seen[n].Overdue[p.groups[group].Name] {
		return ReasonNotOpen
	}
	return why
}

// These say what speaks against a node for a unit. What comes later is worse. With the first two the node is fit.
const (
	harmless    = iota
	triedInVain // it has lately failed to open a group
	cutOff      // it does not reach a LAN
	failing     // it fails a check, and the document prefers that to no owner
	impossible
)

func (p *plan) harm(u *unit, n int) int {
	worst := harmless
	for _, g := range u.able {
		switch why := p.objection(g, n); {
		case why == 0:
		case why == ReasonNoLAN:
			worst = max(worst, cutOff)
		case why == ReasonCheck && p.groups[g].WhenAllFail != AllFailRelease:
			worst = failing
		default:
			return impossible
		}
	}
	return max(worst, min(p.failed(u, n), triedInVain))
}

func (p *plan) fit(u *unit, n int) bool { return p.harm(u, n) <= triedInVain }

// least returns what speaks against the node against which the least does.
func (p *plan) least(u *unit) int {
	least := impossible
	for n := range p.nodes {
		least = min(least, p.harm(u, n))
	}
	return least
}

// merit returns how good a node is by the policy. For several groups the lowest merit counts, so that the unit moves if one of
// them has a reason.
func (p *plan) merit(u *unit, n int) (lowest int) {
	for i, g := range u.able {
		group := &p.groups[g]
		m := p.seen[n].Adjust[group.Name]
		if group.placement() == PlacementPriority {
			m = score(group, p.nodes[n], p.seen[n])
		}
		if i == 0 || m < lowest {
			lowest = m
		}
	}
	return lowest
}

// down reports whether the node is worse for the unit than when all is well there.
func (p *plan) down(u *unit, n int) bool {
	for _, g := range u.able {
		group := &p.groups[g]
		best := 0
		for _, c := range group.Checks {
			best += max(p.weight[c], 0)
		}
		for _, t := range group.TrackInterfaces {
			best += max(t.Weight, 0)
		}
		if p.seen[n].Adjust[group.Name] < best {
			return true
		}
	}
	return false
}

func (p *plan) failed(u *unit, n int) int {
	most := 0
	for _, g := range u.able {
		most = max(most, p.seen[n].Failed[p.groups[g].Name])
	}
	return most
}

// settled reports whether the node has been fit for as long as preempt waits.
func (p *plan) settled(u *unit, n int) bool {
	for _, g := range u.able {
		if d, ok := p.seen[n].FitFor[p.groups[g].Name]; ok && d < p.policy(u).Preempt.Delay {
			return false
		}
	}
	return true
}

// count returns how many of the units are on the node.
func (p *plan) count(units []int, n int) int {
	total := 0
	for _, i := range units {
		if p.units[i].at == n {
			total++
		}
	}
	return total
}

func (p *plan) heft(u *unit) int {
	if p.policy(u).placement() != PlacementSpread {
		return 0
	}
	total := 0
	for _, g := range u.members {
		total += p.groups[g].weight()
	}
	return total
}

// put moves the unit in the plan.
func (p *plan) put(u *unit, n int, why Reason) {
	if u.at != nowhere {
		p.load[u.at] -= p.heft(u)
	}
	if n != nowhere {
		p.load[n] += p.heft(u)
	}
	p.steps++
	u.at, u.step, u.byHand = n, p.steps, false
	if u.reason == 0 {
		u.reason = why
	}
}

// An offer says how good a node is for a unit. Earlier fields count more.
type offer struct {
	harm, failed, rivals, company, merit, tie, node int
}

func (c offer) compare(d offer) int {
	return cmp.Or(
		cmp.Compare(c.harm, d.harm),
		cmp.Compare(c.failed, d.failed),
		cmp.Compare(c.rivals, d.rivals),
		cmp.Compare(d.company, c.company),
		cmp.Compare(d.merit, c.merit),
		cmp.Compare(c.tie, d.tie),
		cmp.Compare(c.node, d.node),
	)
}

func (p *plan) offer(u *unit, n int) offer {
	c := offer{harm: p.harm(u, n), failed: p.failed(u, n), rivals: p.count(u.rival, n), company: p.count(u.split, n), merit: p.merit(u, n), node: n}
	switch p.policy(u).placement() {
	case PlacementLeader:
		if p.nodes[n].ID != p.v.Leader {
			c.tie = 1
		}
	case PlacementSpread:
		c.tie = p.load[n]
	}
	return c
}

// best returns the best of the nodes for which may returns true.
func (p *plan) best(u *unit, may func(offer) bool) (best offer, found bool) {
	for n := range p.nodes {
		if n == u.at {
			continue
		}
		if c := p.offer(u, n); may(c) && (!found || c.compare(best) < 0) {
			best, found = c, true
		}
	}
	return best, found
}
