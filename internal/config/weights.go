package config

import (
	"fmt"
	"maps"
	"slices"

	"github.com/quorate/quorate/fsm"
)

// maxScore is the highest priority that weights can give a node.
const maxScore = 254

// IneffectiveWeights returns a warning for each group whose weighted health checks and tracked
// interfaces cannot move it off its preferred node, even if all of them fail there. nodes is the
// number of nodes that may own a group.
func IneffectiveWeights(doc fsm.Document, e Election, nodes int) (out []Problem) {
	checks := map[string]fsm.Check{}
	for _, c := range doc.Checks {
		checks[c.Name] = c
	}
	for _, g := range doc.Groups {
		var weights []trackedWeight
		preferred := preferredNode(g)
		for _, name := range g.Checks {
			c := checks[name]
			weights = append(weights, trackedWeight{c.Weight, alwaysPassesOn(preferred, &c)})
		}
		for _, t := range g.TrackInterfaces {
			weights = append(weights, trackedWeight{value: t.Weight})
		}
		if text, hint := checkGroupWeights(g, weights, e, nodes); text != "" {
			out = append(out, Problem{Path: "vips." + g.Name, Text: text, Hint: hint})
		}
	}
	return out
}

// A trackedWeight is the weight of a health check or interface.
type trackedWeight struct {
	value      int
	neverFails bool // on the group's preferred node
}

// preferredNode returns the node with the highest configured priority, or "".
func preferredNode(g fsm.Group) (best string) {
	for _, node := range slices.Sorted(maps.Keys(g.Priority)) {
		if g.Priority[node] > g.Priority[best] {
			best = node
		}
	}
	return best
}

func checkGroupWeights(g fsm.Group, weights []trackedWeight, e Election, nodes int) (text, hint string) {
	bonus := 0
	worst := 0 // the lowest sum of weights on the preferred node
	for _, w := range weights {
		bonus += max(w.value, 0)
		if w.neverFails {
			worst += max(w.value, 0)
		} else {
			worst += min(w.value, 0)
		}
	}
	const removeWeight = "remove the weight so that a failure makes the node ineligible"
	switch {
	case bonus == 0 && worst == 0:
		return "", ""
	case e == ElectVRRP && !g.Preempt.Yes:
		return "the weights can never move this group, because a VRRP backup does not take over from a " +
				"running master without preempt",
			"set preempt: true, or " + removeWeight
	case e != ElectVRRP && g.Placement != fsm.PlacementPriority:
		return "", "" // the other placements compare only the weights
	}
	first, second := topPriorities(g, nodes)
	if second == 0 {
		return "", "" // there is no standby, whatever the weights
	}
	failing := max(first+worst, 1)
	healthy := min(second+bonus, maxScore)
	if healthy > failing {
		return "", ""
	}
	return fmt.Sprintf("the weights can never move this group off its preferred node: if every weighted health check and "+
			"interface fails there, its priority is %d, and the next node has at most %d", failing, healthy),
		fmt.Sprintf("use a weight of %d or lower, bring the priorities closer together, or %s",
			second-first-1, removeWeight)
}

// topPriorities returns the two highest node priorities of a group, or 0 where there is no node.
func topPriorities(g fsm.Group, nodes int) (first, second int) {
	all := append(slices.Collect(maps.Values(g.Priority)), 0, 0)
	for range min(nodes-len(g.Priority), 2) {
		all = append(all, fsm.DefaultNodePriority)
	}
	slices.Sort(all)
	return int(all[len(all)-1]), int(all[len(all)-2])
}
