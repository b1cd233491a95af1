package placement

import (
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/mapsx"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// This file is the leader's part in undoing a move whose old owner has failed to stop its service.
// groups/returnrequest.go has the old owner's part, and fsm/returned.go keeps the group there afterwards.

// returnGroups assigns each group to the node that asks for its return. That replaces all other moves of the
// group and of those that must be together with it, which gather on the node of the one that moved last.
func (d *Decision) returnGroups(in *Inputs) {
	requests := in.returnRequests()
	if len(requests) == 0 {
		return
	}
	var returns []fsm.Assign
	replaced := map[string]bool{}
	for _, set := range in.State.Document.AffinitySets() {
		before := len(returns)
		for _, g := range set {
			if node, ok := requests[g.Name]; ok {
				epoch := in.State.Assignments[g.Name].Epoch
				returns = append(returns, fsm.Assign{Group: g.Name, Owner: node, Seen: epoch, Reason: fsm.ReasonStopFailed})
			}
		}
		for _, g := range set {
			replaced[g.Name] = len(returns) > before
		}
	}
	d.Moves = append(returns, slices.DeleteFunc(d.Moves, func(a fsm.Assign) bool { return replaced[a.Group] })...)
}

// returnRequests returns, by group, the node that asks for the group's return and could receive it.
func (in *Inputs) returnRequests() (requests map[string]fsm.InstanceID) {
	for id, n := range in.Nodes {
		if !n.Alive || n.Stopping || !n.Recent || n.lacksValidReport() || in.whyUnassignable(&n) != "" {
			continue
		}
		for group, r := range n.Reports {
			if !r.RequestsReturn {
				continue
			}
			a := in.State.Assignments[group]
			rival, isContested := requests[group]
			if n.Applied >= a.Epoch && a.Owner != id && (!isContested || id.Compare(rival) < 0) {
				mapsx.Set(&requests, group, id)
			}
		}
	}
	return requests
}

// Followers returns the groups with a before_active hook that would follow the manual move a, because they
// must be together with its group. If one of them fails to stop, it pulls that group back.
func (in *Inputs) Followers(a fsm.Assign) (followers []string) {
	doc := &in.State.Document
	candidates := map[string]bool{}
	for _, g := range doc.AffinitySetOf(a.Group) {
		if g.Name != a.Group && in.Owner(g.Name) != a.Owner && doc.HasBeforeActive(g) {
			candidates[g.Name] = true
		}
	}
	if len(candidates) == 0 {
		return nil
	}
	after := *in
	after.State, _ = in.State.Apply(in.State.Index+1, in.State.Term, fsm.Command{Assign: &a}) // unchanged on error
	follows := func(m fsm.Assign) bool { return candidates[m.Group] && m.Owner == a.Owner }
	moves := slicesx.Filter(fsm.Place(after.State, after.View()), follows)
	return slicesx.Map(moves, func(m fsm.Assign) string { return m.Group })
}
