package leader

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// View returns what this node knows about the others, for fsm.Place.
func (lc *Controller) View() fsm.View {
	v := lc.reportedView()
	for id, n := range v.Nodes {
		if id != lc.Self.ID && n.Alive && lc.Peer(id).Applied < lc.documentIndex {
			for _, g := range lc.State.Document.Groups { // it cannot have said yet for which it is fit, so it keeps its own and gets no others
				if lc.GroupOwner(g.Name) != id {
					setLazy(&n.Unfit, g.Name, true)
				}
			}
			v.Nodes[id] = n
		}
	}
	lc.addOpeningStatus(v)
	return v
}

// said returns what the nodes say about themselves, each by the document that it knows.
func (lc *Controller) reportedView() fsm.View {
	v := fsm.View{Leader: lc.Leader.ID, Nodes: map[fsm.InstanceID]fsm.NodeView{}}
	for id := range lc.State.Nodes {
		v.Nodes[id] = lc.nodeView(id)
	}
	return v
}

// judgeOpenings adds to the view which nodes lately failed to open a group, and which owners should have opened theirs
// by now.
func (lc *Controller) addOpeningStatus(v fsm.View) {
	toOpen := estimateOpenTimes(lc)
	for name, o := range lc.openings {
		for id, f := range o.failed {
			if n, known := v.Nodes[id]; known && f.isBackingOff(lc.Now) {
				setLazy(&n.Failed, name, f.count)
				v.Nodes[id] = n
			}
		}
		a := lc.State.Assignments[name]
		if n, known := v.Nodes[a.Owner]; known && a.Epoch == o.epoch && lc.isOverdue(name, a.Owner, o, toOpen[a.Owner]) {
			setLazy(&n.Overdue, name, true)
			v.Nodes[a.Owner] = n
		}
	}
}

// CanServe reports whether the cluster could serve any of its groups if no other host had the addresses. What this node cannot know
// yet does not speak against it.
func (lc *Controller) CanServe() bool {
	informed := lc.readySince != 0 && lc.Since(lc.readySince) > core.StartupGrace
	for id := range lc.State.Nodes {
		v := fsm.View{Nodes: map[fsm.InstanceID]fsm.NodeView{id: {Alive: !informed || lc.IsAlive(id)}}}
		for i := range lc.State.Document.Groups {
			g := &lc.State.Document.Groups[i]
			keeps := lc.GroupOwner(g.Name) == id && v.Nodes[id].Alive // a drained node does, until there is another one
			u := lc.LastReport(id, g.Name).Unfit
			if (keeps || fsm.Fit(lc.State, v, g, id)) && !(informed && (u == election.UnfitNoDevice || u == election.UnfitNoCarrier)) {
				return true
			}
		}
	}
	return false
}

func (lc *Controller) nodeView(id fsm.InstanceID) fsm.NodeView {
	n := fsm.NodeView{Alive: lc.IsAlive(id)}
	if id == lc.Self.ID {
		n.Stopping = lc.Stopping
		for _, g := range lc.State.Document.Groups {
			addGroupReport(&n, lc.Local.GroupReport(g.Name))
		}
	} else {
		p := lc.Peer(id)
		n.Stopping = p.Health.Stopping
		for name, g := range p.Groups {
			if a := lc.State.Assignments[name]; g.Unfit == election.UnfitNoLAN && a.Owner == id && p.Applied < a.Epoch {
				g.Unfit = 0 // a person may want the group there all the same, so only what the node says as the owner counts
			}
			addGroupReport(&n, g.GroupState)
		}
	}
	lc.addEligibleDurations(id, &n)
	return n
}

// note adds to the view what a node says about itself and a group.
func addGroupReport(n *fsm.NodeView, s election.GroupState) {
	switch s.Unfit {
	case 0:
	case election.UnfitCheck:
		setLazy(&n.Failing, s.Group, true)
	case election.UnfitNoLAN:
		setLazy(&n.NoLAN, s.Group, true)
	default:
		setLazy(&n.Unfit, s.Group, true)
	}
	if s.Adjust != 0 {
		setLazy(&n.Adjust, s.Group, int(s.Adjust))
	}
}

// put sets a value, and makes the map if there is none yet. Mostly there is nothing to put in.
func setLazy[V any](m *map[string]V, key string, v V) {
	if *m == nil {
		*m = map[string]V{}
	}
	(*m)[key] = v
}

// A settlement is a state and a view for which fsm.Place had no move to propose.
type noopPlacement struct {
	state *fsm.State // a state is never changed
	view  fsm.View
}

// place returns the moves that fsm.Place proposes. If that had none the last time, and neither the state nor the view
// has changed since then, place does not ask again.
func (lc *Controller) place(v fsm.View) []fsm.Assign {
	if lc.lastNoop.state == lc.State && lc.lastNoop.view.Equal(v) {
		return nil
	}
	moves := fsm.Place(lc.State, v)
	if len(moves) == 0 {
		lc.lastNoop = noopPlacement{lc.State, v}
	}
	return moves
}
