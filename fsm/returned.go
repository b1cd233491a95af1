package fsm

import (
	"maps"
	"slices"

	"github.com/quorate/quorate/internal/util/slicesx"
)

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

// An exemption is the waiver of one group on a node to which it, or a group that it must be together with, has returned.
type exemption struct {
	group, root int // indexes in Document.Groups; see Document.AffinityRoots
	node        InstanceID
	waiver
	isSplit bool // another of the groups that must be together has returned to another node
}

// exemptions returns the exemptions of all groups, in no particular order.
func (s *State) exemptions() (all []exemption) {
	if !s.hasReturns() {
		return nil
	}
	roots := s.Document.AffinityRoots()
	latest := map[int]map[InstanceID]Assignment{} // by root, the latest return to each node
	for g, root := range roots {
		a := s.Assignments[s.Document.Groups[g].Name]
		if a.Reason != ReasonStopFailed || a.Epoch <= latest[root][a.Owner].Epoch {
			continue
		}
		if latest[root] == nil {
			latest[root] = map[InstanceID]Assignment{}
		}
		latest[root][a.Owner] = a
	}
	past := pastGroups{}
	for g, root := range roots {
		for node, a := range latest[root] {
			w := waiver{drain: s.wasDrainedSince(a), zeroPriority: s.wasExcludedSince(a, &s.Document.Groups[g], past)}
			all = append(all, exemption{group: g, root: root, node: node, waiver: w, isSplit: len(latest[root]) > 1})
		}
	}
	return all
}

// KeptGroups returns the groups that stay on a node on which the operator does not want them, because they or
// one that they must be together with has returned there. The value is ReasonDrain for a drained node, which
// only the returned groups have, and ReasonConfigChanged for priority 0.
func (s *State) KeptGroups() map[string]Reason {
	kept := map[string]Reason{}
	for _, e := range s.exemptions() {
		name := s.Document.Groups[e.group].Name
		switch a := s.Assignments[name]; {
		case a.Owner != e.node:
		case e.drain && a.Reason == ReasonStopFailed:
			kept[name] = ReasonDrain
		case e.zeroPriority:
			kept[name] = ReasonConfigChanged
		}
	}
	return kept
}

func (s *State) hasReturns() bool {
	for _, a := range s.Assignments {
		if a.Reason == ReasonStopFailed {
			return true
		}
	}
	return false
}

// RenewDrain returns the assignments after which Place retries to move the groups that a drained node has kept.
// Another Drain changes nothing, so each group is assigned to the node again, which ends its exemption. The node
// keeps serving under the new epoch.
func (s *State) RenewDrain(node InstanceID) (assigns []Assign) {
	kept := s.KeptGroups()
	for _, group := range slices.Sorted(maps.Keys(kept)) {
		if a := s.Assignments[group]; kept[group] == ReasonDrain && a.Owner == node {
			assigns = append(assigns, Assign{Group: group, Owner: node, Seen: a.Epoch, Reason: ReasonDrain})
		}
	}
	return assigns
}

// wasDrainedSince reports whether the owner of a has been drained ever since that assignment. A later
// drain is a new request, which deserves an attempt.
func (s *State) wasDrainedSince(a Assignment) bool {
	return s.Drained[a.Owner] && !slices.ContainsFunc(s.eventsFrom(a.Epoch), func(e *Event) bool {
		return e.Kind == EventDrain && e.Node == a.Owner
	})
}

// pastGroups caches the groups of earlier revisions by name, so that each revision is searched only once.
type pastGroups map[uint64]map[string]*Group

// wasExcludedSince is like wasDrainedSince, but for a priority of 0 in the group g.
func (s *State) wasExcludedSince(a Assignment, g *Group, past pastGroups) bool {
	node := s.Nodes[a.Owner].Name
	return g.Excludes(node) && !slices.ContainsFunc(s.eventsFrom(a.Epoch), func(e *Event) bool {
		if e.Kind != EventConfigChanged {
			return false
		}
		earlier := past.of(s, e.Revision-1)[g.Name]
		return earlier != nil && !earlier.Excludes(node)
	})
}

// of returns the groups of a revision, or none if s no longer retains it.
func (past pastGroups) of(s *State, revision uint64) map[string]*Group {
	if past[revision] == nil {
		r, _ := s.Revision(revision)
		past[revision] = make(map[string]*Group, len(r.Document.Groups))
		for i := range r.Document.Groups {
			past[revision][r.Document.Groups[i].Name] = &r.Document.Groups[i]
		}
	}
	return past[revision]
}

// findReturned fills in p.waivers and p.heldApart, so that groups stay on the node to which they have returned, and
// those that must be together with them follow.
func (p *plan) findReturned() {
	p.waivers, p.heldApart = map[groupOnNode]waiver{}, map[int]bool{}
	for _, e := range p.state.exemptions() {
		n, isMember := p.nodeIndex[e.node]
		// Priority 0 is waived only to undo its own effect. It never brings a group to a new node.
		wasThere := p.owner(e.group) == n || p.assignment(e.group).Reason == ReasonConfigChanged
		cannotFollow := isMember && e.zeroPriority && !wasThere
		if e.isSplit || cannotFollow { // of two returned groups, the one that followed would have to return again
			p.heldApart[e.root] = true
		}
		if isMember {
			p.waivers[groupOnNode{e.group, n}] = waiver{drain: e.drain, zeroPriority: e.zeroPriority && wasThere}
		}
	}
}

// findReturnedMember returns a group of u that has returned to the node on which u is planned.
func (p *plan) findReturnedMember(u *unit) (group int, ok bool) {
	return slicesx.Find(u.members, func(g int) bool {
		return p.assignment(g).Reason == ReasonStopFailed && p.owner(g) == u.node && u.node != noNode
	})
}

// describeReturn describes why a group of u is back on its node. It returns nothing if none of them has returned.
func (p *plan) describeReturn(u *unit, group int) (out notes) {
	g, ok := p.findReturnedMember(u)
	if !ok {
		return nil
	}
	node := p.nodes[u.node].Name
	w := p.waivers[groupOnNode{group, u.node}]
	out.addIf(true, "%s has returned to %s, because its service failed to stop there (`quorate events` has the "+
		"hook's error); preemption is off until the next move or failover", p.groups[g].Name, node)
	out.addIf(w.drain, "the group stays although %s is drained, until you run `quorate drain %[1]s` again", node)
	out.addIf(w.zeroPriority, "the group stays although %s has priority 0, until you run `quorate move`", node)
	return out
}
