package leader

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// View returns this node's knowledge of all nodes, as input for fsm.Place.
func (lc *Controller) View() fsm.View {
	v := lc.reportedView()
	for id, n := range v.Nodes {
		if id != lc.shared.Self.ID && n.Alive && lc.shared.Peer(id).Applied < lc.documentIndex {
			// The peer has not applied the current configuration, so its eligibility is unknown. It
			// keeps its groups and gets no others.
			for _, g := range lc.shared.State.Document.Groups {
				if lc.shared.GroupOwner(g.Name) != id {
					setLazy(&n.Unfit, g.Name, true)
				}
			}
			v.Nodes[id] = n
		}
	}
	lc.addOpeningStatus(v)
	return v
}

// reportedView returns the state of each node as that node reports it, based on the configuration
// revision that it has applied.
func (lc *Controller) reportedView() fsm.View {
	v := fsm.View{Leader: lc.shared.Leader.ID, Nodes: map[fsm.InstanceID]fsm.NodeView{}}
	for id := range lc.shared.State.Nodes {
		v.Nodes[id] = lc.nodeView(id)
	}
	return v
}

// addOpeningStatus marks in v, the input to placement, the nodes that recently failed to start
// serving a group, and the owners that are taking too long to start.
func (lc *Controller) addOpeningStatus(v fsm.View) {
	toOpen := estimateOpenTimes(lc)
	for name, o := range lc.openings {
		for id, f := range o.failed {
			if n, known := v.Nodes[id]; known && f.isBackingOff(lc.shared.Now) {
				setLazy(&n.Failed, name, f.count)
				v.Nodes[id] = n
			}
		}
		a := lc.shared.State.Assignments[name]
		if n, known := v.Nodes[a.Owner]; known && a.Epoch == o.epoch &&
			lc.isOverdue(name, a.Owner, o, toOpen[a.Owner]) {
			setLazy(&n.Overdue, name, true)
			v.Nodes[a.Owner] = n
		}
	}
}

// CanServe reports whether the cluster could serve at least one group if no other host had its
// VIPs. Facts that this node cannot know yet are assumed to be favorable.
func (lc *Controller) CanServe() bool {
	informed := lc.readySince != 0 && lc.shared.Since(lc.readySince) > core.StartupGrace
	for id := range lc.shared.State.Nodes {
		v := fsm.View{Nodes: map[fsm.InstanceID]fsm.NodeView{id: {Alive: !informed || lc.shared.IsAlive(id)}}}
		for i := range lc.shared.State.Document.Groups {
			g := &lc.shared.State.Document.Groups[i]
			// A drained node keeps its groups until another node can take them.
			keeps := lc.shared.GroupOwner(g.Name) == id && v.Nodes[id].Alive
			u := lc.LastReport(id, g.Name).Unfit
			noLink := informed && (u == election.UnfitNoDevice || u == election.UnfitNoCarrier)
			if (keeps || fsm.Eligible(lc.shared.State, v, g, id)) && !noLink {
				return true
			}
		}
	}
	return false
}

func (lc *Controller) nodeView(id fsm.InstanceID) fsm.NodeView {
	n := fsm.NodeView{Alive: lc.shared.IsAlive(id)}
	if id == lc.shared.Self.ID {
		n.Stopping = lc.shared.Stopping
		for _, g := range lc.shared.State.Document.Groups {
			addGroupReport(&n, lc.Local.GroupReport(g.Name))
		}
	} else {
		p := lc.shared.Peer(id)
		n.Stopping = p.Health.Stopping
		for name, g := range p.Groups {
			if a := lc.shared.State.Assignments[name]; isOverridable(g.Unfit) && a.Owner == id && p.Applied < a.Epoch {
				// Ignore such a report from before the node became the group's owner: an operator
				// might have moved the group there despite the report.
				g.Unfit = 0
			}
			addGroupReport(&n, g.GroupState)
		}
	}
	lc.addEligibleDurations(id, &n)
	return n
}

// isOverridable reports whether an operator may move a group to a node that reports the reason u.
func isOverridable(u election.Unfit) bool {
	return u == election.UnfitNoLAN || u == election.UnfitBackoff
}

// addGroupReport adds a node's report about one group to the node's view.
func addGroupReport(n *fsm.NodeView, s election.GroupState) {
	switch s.Unfit {
	case 0:
	case election.UnfitCheck, election.UnfitNoSource, election.UnfitRole, election.UnfitBackoff:
		setLazy(&n.Failing, s.Group, true)
	case election.UnfitUnproven:
		setLazy(&n.Unproven, s.Group, true)
	case election.UnfitNoLAN:
		setLazy(&n.NoLAN, s.Group, true)
	default:
		setLazy(&n.Unfit, s.Group, true)
	}
	if s.Adjust != 0 {
		setLazy(&n.Adjust, s.Group, int(s.Adjust))
	}
}

// setLazy sets a map entry, allocating the map on first use. Most of these maps stay empty.
func setLazy[V any](m *map[string]V, key string, v V) {
	if *m == nil {
		*m = map[string]V{}
	}
	(*m)[key] = v
}

// A noopPlacement records inputs (a replicated state and a view of the nodes) for which fsm.Place
// proposed no moves.
type noopPlacement struct {
	state *fsm.State // states are immutable, so the pointer identifies one
	view  fsm.View
}

// place returns the moves that fsm.Place proposes. It skips the call if the state and the view
// equal those of the last call that proposed no moves.
func (lc *Controller) place(v fsm.View) []fsm.Assign {
	if lc.lastNoop.state == lc.shared.State && lc.lastNoop.view.Equal(v) {
		return nil
	}
	moves := fsm.Place(lc.shared.State, v)
	if len(moves) == 0 {
		lc.lastNoop = noopPlacement{lc.shared.State, v}
	}
	return moves
}
