package placement

import (
	"maps"
	"math"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/util/mapsx"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// This file decides when the lack of an address of its own counts against a node. The VIPs may serve all
// clients without that address. Its loss must therefore not outweigh a health check, split groups that are
// together, or take a group down. And a node that loses a group for it must not get the group back at once.

// LacksAddress reports whether the node lacks an address of its own for the group.
func (r Report) LacksAddress() bool { return r.NoAddress || r.NoAdverts }

// compareAddresses sets NoAddress and NoAdverts in the views of the nodes. The rest of v must be complete.
func (in *Inputs) compareAddresses(v fsm.PlacementView) {
	if !in.anyNodeLacksAddress() {
		return
	}
	views := maps.Clone(v.Nodes) // v stays as it is until all comparisons are made
	for _, set := range in.State.Document.AffinitySets() {
		var sound []fsm.InstanceID
		lacking := map[fsm.InstanceID][]*fsm.Group{}
		for id := range in.Nodes {
			isUnsound := func(g *fsm.Group) bool { return !in.isSound(v, g, id) }
			if groups := in.groupsWithoutAddress(set, id); len(groups) > 0 {
				lacking[id] = groups
			} else if !slices.ContainsFunc(set, isUnsound) {
				sound = append(sound, id)
			}
		}
		sound = in.likelyOwners(v, set, sound)
		for id, groups := range lacking {
			n := views[id]
			isOutdone := slices.ContainsFunc(sound, func(other fsm.InstanceID) bool {
				return !slices.ContainsFunc(set, func(g *fsm.Group) bool { return fsm.Outweighs(in.State, v, g, id, other) })
			})
			for _, g := range groups {
				noAdverts := in.Nodes[id].Reports[g.Name].NoAdverts
				// With this setting, the node would keep the VIPs when an external router takes over.
				risksTwoOwners := noAdverts && g.VRRP.Outranked == fsm.OutrankedHold
				if isOutdone || risksTwoOwners && in.anyNodeCanAdvertise(v, g) {
					mapsx.Set(&n.NoAddress, g.Name, true)
				}
				if noAdverts && in.ownerSendsAdverts(g) {
					mapsx.Set(&n.NoAdverts, g.Name, true)
				}
			}
			views[id] = n
		}
	}
	maps.Copy(v.Nodes, views)
}

// likelyOwners returns those of the nodes that own the groups in set, or have had the fewest failures with them.
// fsm.Place prefers these whatever their weights, so only they are an alternative to a node without its address.
func (in *Inputs) likelyOwners(v fsm.PlacementView, set []*fsm.Group, nodes []fsm.InstanceID) []fsm.InstanceID {
	failures := func(id fsm.InstanceID) (worst int) {
		for _, g := range set {
			count := 2 * v.Nodes[id].Failed[g.Name] // one of these weighs more than an unproven service
			if v.Nodes[id].Unproven[g.Name] {
				count++
			}
			worst = max(worst, count)
		}
		return worst
	}
	fewest := math.MaxInt
	for _, id := range nodes {
		fewest = min(fewest, failures(id))
	}
	return slicesx.Filter(nodes, func(id fsm.InstanceID) bool { return failures(id) == fewest || id == in.Owner(set[0].Name) })
}

// groupsWithoutAddress returns the groups in set for which a node lacks an address.
//
// A node forgets its lost addresses when an operator moves one of these groups to it. The result anticipates
// that, or the groups would move back before the node's next report.
func (in *Inputs) groupsWithoutAddress(set []*fsm.Group, id fsm.InstanceID) []*fsm.Group {
	node := in.Nodes[id]
	willForget := slices.ContainsFunc(set, func(g *fsm.Group) bool {
		a := in.State.Assignments[g.Name]
		return a.Owner == id && a.Reason == fsm.ReasonMove && node.Applied < a.Epoch
	})
	return slicesx.Filter(set, func(g *fsm.Group) bool {
		r := node.Reports[g.Name]
		return r.NoAdverts || r.NoAddress && !willForget
	})
}

// isSound reports whether a node has no fault for g in the view v. It must be eligible, or else own g,
// which it keeps even while it is drained.
func (in *Inputs) isSound(v fsm.PlacementView, g *fsm.Group, id fsm.InstanceID) bool {
	if in.Owner(g.Name) != id {
		return fsm.Eligible(in.State, v, g, id)
	}
	return in.ownerKeepsServing(g) && !eligibility.Of(in.Nodes[id].Reports[g.Name].Unfit).Disqualifies()
}

// ownerKeepsServing reports whether g has an owner that serves it until it moves, healthy or not.
func (in *Inputs) ownerKeepsServing(g *fsm.Group) bool {
	owner := in.Nodes[in.Owner(g.Name)]
	r := owner.Reports[g.Name]
	o := eligibility.Obstacle{Reason: eligibility.Of(r.Unfit), Group: g}
	givesUp := o.Effect == eligibility.Excluded || o.IsExcludedByRelease() || r.StartFailed
	return owner.Alive && !owner.Stopping && !in.Overdue[g.Name] && !givesUp
}

// ownerSendsAdverts reports whether the owner of g keeps the external VRRP routers from taking over.
func (in *Inputs) ownerSendsAdverts(g *fsm.Group) bool {
	return g.VRRP.ID != 0 && in.ownerKeepsServing(g) && !in.Nodes[in.Owner(g.Name)].Reports[g.Name].NoAdverts
}

// anyNodeCanAdvertise reports whether some node has no fault for g, and can send its adverts.
func (in *Inputs) anyNodeCanAdvertise(v fsm.PlacementView, g *fsm.Group) bool {
	for id, n := range in.Nodes {
		if !n.Reports[g.Name].NoAdverts && in.isSound(v, g, id) {
			return true
		}
	}
	return false
}

// anyNodeLacksAddress reports whether some node lacks an address for some group.
func (in *Inputs) anyNodeLacksAddress() bool {
	for _, n := range in.Nodes {
		for _, r := range n.Reports {
			if r.LacksAddress() {
				return true
			}
		}
	}
	return false
}
