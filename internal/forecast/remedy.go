package forecast

import (
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/placement"
)

// remedies returns what an operator can do to bring up the stuck groups, by name. It runs the
// decision without the drains, and then also without the priorities of 0, and names what stands in the
// way of the first move that each group would make.
func (w *world) remedies(stuck map[string]*fsm.Group) map[string]string {
	stuck = maps.Clone(stuck)
	remedies := map[string]string{}
	in := w.in
	for _, relax := range []func(fsm.State) *fsm.State{asIs, withoutDrains, withoutZeroPriorities} {
		if len(stuck) == 0 {
			break
		}
		in.State = relax(*in.State)
		for _, a := range placement.Decide(&in).Moves {
			if g := stuck[a.Group]; g != nil && !a.Owner.IsZero() {
				remedies[a.Group] = joinRemedies(w.in.Verdict(in.State.Nodes[a.Owner], g))
				delete(stuck, a.Group)
			}
		}
	}
	return remedies
}

// stuckGroups returns the groups that are down, and that another owner might bring up.
func (w *world) stuckGroups() map[string]*fsm.Group {
	stuck := map[string]*fsm.Group{}
	if w.blind.Result != "" {
		return stuck
	}
	groups := w.in.State.Document.Groups
	for i := range groups {
		g := &groups[i]
		if !w.down[g.Name] || w.in.State.WaitReason(g) != "" {
			continue
		}
		owner, hasOwner := w.in.State.Nodes[w.in.Owner(g.Name)]
		v := w.in.Verdict(owner, g)
		if !hasOwner || v.HasFault() && !v.Has(eligibility.Of(election.UnfitConflict)) {
			stuck[g.Name] = g
		}
	}
	return stuck
}

func asIs(s fsm.State) *fsm.State { return &s }

func withoutDrains(s fsm.State) *fsm.State {
	s.Drained = nil
	return &s
}

func withoutZeroPriorities(s fsm.State) *fsm.State {
	s.Document.Groups = slices.Clone(s.Document.Groups)
	for i := range s.Document.Groups {
		g := &s.Document.Groups[i]
		g.Priority = maps.Clone(g.Priority)
		maps.DeleteFunc(g.Priority, func(_ string, priority uint8) bool { return priority == 0 })
	}
	return &s
}

func joinRemedies(v eligibility.Verdict) string {
	var steps []string
	for _, o := range v {
		if step := o.Remedy(); step != "" {
			steps = append(steps, step)
		}
	}
	return strings.Join(steps, "; then ")
}
