package keepalived

import (
	"cmp"
	"maps"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// This file chooses the priorities of a cluster, so that healthy nodes keep the order that they had under
// keepalived. Copying the numbers is not enough: a cluster has no priority 255, a positive weight counts on
// every node, and groups that move together count with their lowest score.

const (
	ownerPriority = 255 // that of a router which owns the address
	maxScore      = 254 // limits the sum of a priority and its weights, in keepalived and in quorate
)

// configuredPriorities returns the priority in each node's file. In a cluster, a node that lacks the
// instance gets priority 0, so that it never owns the group.
func (t *translation) configuredPriorities(m *mergedInstance) map[string]uint8 {
	out := map[string]uint8{}
	for _, n := range t.nodes {
		if in := m.onNode(n); in != nil {
			out[n.name] = in.Priority
		} else if !t.isStandalone() {
			out[n.name] = 0
		}
	}
	return out
}

// healthyScore returns the priority that keepalived advertises while everything that it tracks is healthy.
func (in *instance) healthyScore() int {
	if in.Priority == ownerPriority { // keepalived ignores its weights
		return ownerPriority
	}
	return min(int(in.Priority)+in.bonus, maxScore)
}

// A ranking holds the groups that move together, while their priorities are adjusted.
type ranking struct {
	groups []*group
	nodes  []*node        // those that can own all of the groups
	bonus  map[*group]int // the sum of the positive weights
}

// fitPriorities replaces the configured priorities of a cluster's groups. It must run once their health
// checks and interfaces are final.
func (t *translation) fitPriorities() {
	if t.isStandalone() {
		return
	}
	doc := t.buildDocument()
	weights := doc.CheckWeights()
	roots := doc.AffinityRoots()
	rankings := map[int]*ranking{}
	for i, g := range t.groups {
		r := rankings[roots[i]]
		if r == nil {
			r = &ranking{nodes: t.ownersOf(g), bonus: map[*group]int{}}
			rankings[roots[i]] = r
		}
		r.groups = append(r.groups, g)
		r.nodes = slices.DeleteFunc(r.nodes, func(n *node) bool { return g.Excludes(n.name) })
		r.bonus[g] = g.MaxAdjust(weights)
		g.Priority = maps.Clone(g.Priority) // companions share the map
		g.offsetWeights(t.ownersOf(g), r.bonus[g])
	}
	for _, r := range rankings {
		if order := r.keepalivedOrder(); !r.hasOrder(order) {
			r.enforceOrder(order)
		}
		scores := map[*node]int{}
		for _, n := range r.nodes {
			scores[n] = r.score(n)
		}
		for _, g := range r.groups {
			g.scores = scores
		}
	}
}

// offsetWeights lowers the priority of each node by the positive weights that count there only in
// quorate, whose sum for g is bonus. If a priority then is out of range, it shifts all of them by the same
// amount as far as it can, which keeps the effect of every weight.
func (g *group) offsetWeights(nodes []*node, bonus int) {
	own := map[*node]int{}
	for _, in := range g.origin.instances { // two per node after joinGroups
		own[in.node] = max(own[in.node], in.bonus)
	}
	// A weight that all nodes have, but the output lacks, changes no order.
	omitted := max(slices.Min(slices.Collect(maps.Values(own)))-bonus, 0)
	wanted := slicesx.Map(nodes, func(n *node) int { return int(g.Priority[n.name]) + own[n] - omitted - bonus })
	lowest, highest := slices.Min(wanted), slices.Max(wanted)
	shift := 0
	switch {
	case lowest < 1:
		shift = min(1-lowest, max(maxScore-bonus-highest, 0))
	case highest > maxScore && slices.Contains(wanted, maxScore):
		shift = maxScore - highest
	}
	for i, n := range nodes {
		g.setPriority(n, wanted[i]+shift)
	}
}

func (g *group) setPriority(n *node, priority int) {
	g.Priority[n.name] = uint8(min(max(priority, 1), maxScore))
}

// groupScore returns the score of a healthy node for one group.
func (r *ranking) groupScore(g *group, n *node) int {
	return min(int(g.Priority[n.name])+r.bonus[g], maxScore)
}

// score returns the score by which the cluster ranks a healthy node.
func (r *ranking) score(n *node) int {
	return slices.Min(slicesx.Map(r.groups, func(g *group) int { return r.groupScore(g, n) }))
}

// keepalivedOrder returns the nodes in tiers of equal rank, the preferred ones first. It returns nil if
// the instances contradict each other, because keepalived then has no stable order.
func (r *ranking) keepalivedOrder() [][]*node {
	scores := map[*node][]int{} // one for each instance
	for _, m := range dedupe(slicesx.Map(r.groups, func(g *group) *mergedInstance { return g.origin })) {
		for _, in := range m.instances {
			scores[in.node] = append(scores[in.node], in.healthyScore())
		}
	}
	nodes := slices.Clone(r.nodes)
	slices.SortStableFunc(nodes, func(a, b *node) int { return slices.Compare(scores[b], scores[a]) })
	var tiers [][]*node
	for i, n := range nodes {
		switch {
		case i > 0 && slices.Equal(scores[nodes[i-1]], scores[n]):
			tiers[len(tiers)-1] = append(tiers[len(tiers)-1], n)
		case i > 0 && !slices.EqualFunc(scores[nodes[i-1]], scores[n], func(a, b int) bool { return a >= b }):
			return nil
		default:
			tiers = append(tiers, []*node{n})
		}
	}
	return tiers
}

// hasOrder reports whether the nodes of each tier have one score, which is below that of the previous tier.
func (r *ranking) hasOrder(tiers [][]*node) bool {
	previous := maxScore + 1
	for _, tier := range tiers {
		scores := dedupe(slicesx.Map(tier, r.score))
		if len(scores) > 1 || scores[0] >= previous {
			return false
		}
		previous = scores[0]
	}
	return true
}

// enforceOrder moves the scores of the tiers apart, by as little as possible. That fails only if the
// positive weights leave no room below maxScore.
func (r *ranking) enforceOrder(tiers [][]*node) {
	scores := make([]int, len(tiers))
	ceiling := maxScore
	for i, tier := range tiers {
		scores[i] = min(r.score(tier[0]), ceiling)
		ceiling = scores[i] - 1
	}
	floor := 1 + slices.Max(slices.Collect(maps.Values(r.bonus)))
	for i, tier := range slices.Backward(tiers) {
		score := min(max(scores[i], floor), maxScore)
		floor = score + 1
		for _, n := range tier {
			r.setScore(n, score)
		}
	}
}

// setScore changes the priorities of a node in the groups that determine its score.
func (r *ranking) setScore(n *node, score int) {
	current := r.score(n)
	if current == score {
		return
	}
	for _, g := range r.groups {
		if r.groupScore(g, n) <= max(current, score) {
			g.setPriority(n, score-r.bonus[g])
		}
	}
}

// reportPriorities reports the priorities of m that g does not have, and the nodes of which neither is
// preferred.
func (t *translation) reportPriorities(m *mergedInstance, g *group) {
	for i, in := range m.instances {
		t.reportPriority(in, g.Group)
		for _, o := range m.instances[:i] {
			score, isRanked := g.scores[in.node]
			switch {
			case score != g.scores[o.node]:
			case o.Priority == in.Priority && o.bonus == in.bonus:
				t.report(in.stmt, Trap, "priority %d on both %s and %s: %s", in.Priority, o.node.name, in.node.name,
					describeTie(o, in))
			case isRanked && o.healthyScore() != in.healthyScore():
				t.report(in.stmt, Decision, "keepalived prefers one of %s and %s, but with the weights and the groups "+
					"that move together, both have a score of %d; keep this, or use lower weights and consistent "+
					"priorities", o.node.name, in.node.name, score)
			}
		}
	}
}

func (t *translation) reportPriority(in *instance, g fsm.Group) {
	s := cmp.Or(in.byKeyword["priority"], in.stmt)
	switch written := g.Priority[in.node.name]; {
	case written == in.Priority:
	case in.Priority == ownerPriority:
		t.report(s, Decision, "priority 255 is reserved for a router that owns the address, which no cluster node "+
			"does, so it is imported as %d; keep this, or leave the address to that router", written)
		if in.isWeighted() {
			t.report(s, Trap, "keepalived ignores weights with priority 255, but quorate applies them")
		}
	default:
		t.report(s, Changed, "imported as priority %d, so that the nodes keep their order: in a cluster, the positive "+
			"weights of all nodes count on each, and priorities with weights end at %d", written, maxScore)
	}
}
