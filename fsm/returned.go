package fsm

import "slices"

// This file has the rules for a group that has returned to its previous owner, because its service
// failed to stop there (ReasonStopFailed). Whatever caused the move still holds, so without these rules
// Place would repeat the move without end. docs/maintainers/hooks.md describes the whole procedure.

// IsUnforced reports whether a group that leaves its owner for the reason r could also stay there.
func (r Reason) IsUnforced() bool { return r.IsPlanned() && r != ReasonShutdown }

// SuspendsPreemption reports whether a group that was assigned for the reason r stays where it is,
// although priorities or loads favour another node.
func (r Reason) SuspendsPreemption() bool { return r == ReasonMove || r == ReasonStopFailed }

// A waiver lists the operator's choices that would keep a group from a node, but do not apply.
type waiver struct{ drain, zeroPriority bool }

// KeptGroups returns the groups that have returned to a node on which the operator does not want them,
// and stay there. The value is ReasonDrain for a drained node, and ReasonConfigChanged for priority 0.
func (s *State) KeptGroups() map[string]Reason {
	kept := map[string]Reason{}
	for i := range s.Document.Groups {
		g := &s.Document.Groups[i]
		a := s.Assignments[g.Name]
		switch {
		case a.Reason != ReasonStopFailed:
		case s.wasDrainedSince(a):
			kept[g.Name] = ReasonDrain
		case s.wasExcludedSince(a, g):
			kept[g.Name] = ReasonConfigChanged
		}
	}
	return kept
}

// wasDrainedSince reports whether the owner of a has been drained ever since that assignment. A later
// drain is a new request, which deserves an attempt.
func (s *State) wasDrainedSince(a Assignment) bool {
	return s.Drained[a.Owner] && !slices.ContainsFunc(s.eventsFrom(a.Epoch), func(e *Event) bool {
		return e.Kind == EventDrain && e.Node == a.Owner
	})
}

// wasExcludedSince is like wasDrainedSince, but for a priority of 0 in the group g.
func (s *State) wasExcludedSince(a Assignment, g *Group) bool {
	node := s.Nodes[a.Owner].Name
	return g.Excludes(node) && !slices.ContainsFunc(s.eventsFrom(a.Epoch), func(e *Event) bool {
		if e.Kind != EventConfigChanged {
			return false
		}
		replaced, isRetained := s.Revision(e.Revision - 1)
		earlier, _ := replaced.Document.Group(g.Name)
		return isRetained && !earlier.Excludes(node)
	})
}

// findReturned fills in p.waivers and p.heldApart for every set of groups that must be together and
// contains a returned group.
func (p *plan) findReturned(sets [][]int) {
	for _, set := range sets {
		node := noNode
		for _, g := range set {
			if !p.hasReturned(g) || p.owner(g) == node {
				continue
			}
			if p.waivers == nil {
				p.waivers, p.heldApart = map[groupOnNode]waiver{}, map[int]bool{}
			}
			if node != noNode { // whichever group followed the other would have to return again
				p.heldApart[set[0]] = true
			}
			node = p.owner(g)
			p.addWaivers(set, node)
		}
	}
}

// addWaivers lets the groups in set stay on node n, or follow the ones that have returned there.
func (p *plan) addWaivers(set []int, n int) {
	var latest Assignment
	for _, g := range set {
		if a := p.assignment(g); p.hasReturned(g) && p.owner(g) == n && a.Epoch > latest.Epoch {
			latest = a
		}
	}
	wasDrained := p.state.wasDrainedSince(latest)
	for _, g := range set {
		wasExcluded := p.state.wasExcludedSince(latest, &p.groups[g])
		// Priority 0 is waived only to undo its own effect. It never brings a group to a new node.
		wasThere := p.owner(g) == n || p.assignment(g).Reason == ReasonConfigChanged
		p.waivers[groupOnNode{g, n}] = waiver{drain: wasDrained, zeroPriority: wasExcluded && wasThere}
		if wasExcluded && !wasThere {
			p.heldApart[set[0]] = true
		}
	}
}

// hasReturned reports whether the group is on its owner because its service failed to stop there.
func (p *plan) hasReturned(group int) bool {
	return p.owner(group) != noNode && p.assignment(group).Reason == ReasonStopFailed
}

// findReturnedMember returns a group of u that has returned to the node on which u is planned.
func (p *plan) findReturnedMember(u *unit) (group int, ok bool) {
	i := slices.IndexFunc(u.members, func(g int) bool { return p.hasReturned(g) && p.owner(g) == u.node })
	if i < 0 {
		return 0, false
	}
	return u.members[i], true
}

// describeReturn says why the groups of u are back on their node, or returns nothing if they are not.
func (p *plan) describeReturn(u *unit) (out notes) {
	g, ok := p.findReturnedMember(u)
	if !ok {
		return nil
	}
	node := p.nodes[u.node].Name
	w := p.waivers[groupOnNode{g, u.node}]
	out.addIf(true, "%s has returned to %s, because its service failed to stop there (`quorate events` has the "+
		"hook's error); preemption is off until the next move or failover", p.groups[g].Name, node)
	out.addIf(w.drain, "the group stays although %s is drained, until you run `quorate drain %[1]s` again", node)
	out.addIf(w.zeroPriority, "the group stays although %s has priority 0, until you run `quorate move`", node)
	return out
}
