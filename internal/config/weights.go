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
	checkWeights := map[string]int{}
	for _, c := range doc.Checks {
		checkWeights[c.Name] = c.Weight
	}
	for _, g := range doc.Groups {
		var weights []int
		for _, name := range g.Checks {
			weights = append(weights, checkWeights[name])
		}
		for _, t := range g.TrackInterfaces {
			weights = append(weights, t.Weight)
		}
		if text, hint := checkGroupWeights(g, weights, e, nodes); text != "" {
			out = append(out, Problem{Path: "vips." + g.Name, Text: text, Hint: hint})
		}
	}
	return out
}

func checkGroupWeights(g fsm.Group, weights []int, e Election, nodes int) (text, hint string) {
	bonus := 0
	penalty := 0
	for _, w := range weights {
		bonus += max(w, 0)
		penalty += min(w, 0)
	}
	const removeWeight = "remove the weight so that a failure makes the node ineligible"
	switch {
	case bonus == 0 && penalty == 0:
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
	failing := max(first+penalty, 1)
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
