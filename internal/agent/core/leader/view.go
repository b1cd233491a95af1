package leader

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// View returns what this node knows about the others, for fsm.Place.
func (d *Duties) View() fsm.View {
	v := d.said()
	for id, n := range v.Nodes {
		if id != d.Self.ID && n.Alive && d.Peer(id).Applied < d.documentAt {
			for _, g := range d.State.Document.Groups { // it cannot have said yet for which it is fit, so it keeps its own and gets no others
				if d.OwnerOf(g.Name) != id {
					put(&n.Unfit, g.Name, true)
				}
			}
			v.Nodes[id] = n
		}
	}
	d.judgeOpenings(v)
	return v
}

// said returns what the nodes say about themselves, each by the document that it knows.
func (d *Duties) said() fsm.View {
	v := fsm.View{Leader: d.Leader.ID, Nodes: map[fsm.InstanceID]fsm.NodeView{}}
	for id := range d.State.Nodes {
		v.Nodes[id] = d.nodeView(id)
	}
	return v
}

// judgeOpenings adds to the view which nodes lately failed to open a group, and which owners should have opened theirs
// by now.
func (d *Duties) judgeOpenings(v fsm.View) {
	toOpen := openTimes(d)
	for name, o := range d.opening {
		for id, f := range o.failed {
			if n, known := v.Nodes[id]; known && f.counts(d.Now) {
				put(&n.Failed, name, f.times)
				v.Nodes[id] = n
			}
		}
		a := d.State.Assignments[name]
		if n, known := v.Nodes[a.Owner]; known && a.Epoch == o.epoch && d.overdue(name, a.Owner, o, toOpen[a.Owner]) {
			put(&n.Overdue, name, true)
			v.Nodes[a.Owner] = n
		}
	}
}

// CanServe reports whether the cluster could serve any of its groups if no other host had the addresses. What this node cannot know
// yet does not speak against it.
func (d *Duties) CanServe() bool {
	sure := d.readySince != 0 && d.Since(d.readySince) > core.Settling
	for id := range d.State.Nodes {
		v := fsm.View{Nodes: map[fsm.InstanceID]fsm.NodeView{id: {Alive: !sure || d.Alive(id)}}}
		for i := range d.State.Document.Groups {
			g := &d.State.Document.Groups[i]
			keeps := d.OwnerOf(g.Name) == id && v.Nodes[id].Alive // a drained node does, until there is another one
			u := d.Says(id, g.Name).Unfit
			if (keeps || fsm.Fit(d.State, v, g, id)) && !(sure && (u == election.UnfitNoDevice || u == election.UnfitNoCarrier)) {
				return true
			}
		}
	}
	return false
}

func (d *Duties) nodeView(id fsm.InstanceID) fsm.NodeView {
	n := fsm.NodeView{Alive: d.Alive(id)}
	if id == d.Self.ID {
		n.Stopping = d.Stopping
		for _, g := range d.State.Document.Groups {
			note(&n, d.Own.StateOf(g.Name))
		}
	} else {
		p := d.Peer(id)
		n.Stopping = p.Health.Stopping
		for name, g := range p.Groups {
			if a := d.State.Assignments[name]; g.Unfit == election.UnfitNoLAN && a.Owner == id && p.Applied < a.Epoch {
				g.Unfit = 0 // a person may want the group there all the same, so only what the node says as the owner counts
			}
			note(&n, g.GroupState)
		}
	}
	d.fitFor(id, &n)
	return n
}

// note adds to the view what a node says about itself and a group.
func note(n *fsm.NodeView, s election.GroupState) {
	switch s.Unfit {
	case 0:
	case election.UnfitCheck:
		put(&n.Failing, s.Group, true)
	case election.UnfitNoLAN:
		put(&n.NoLAN, s.Group, true)
	default:
		put(&n.Unfit, s.Group, true)
	}
	if s.Adjust != 0 {
		put(&n.Adjust, s.Group, int(s.Adjust))
	}
}

// put sets a value, and makes the map if there is none yet. Mostly there is nothing to put in.
func put[V any](m *map[string]V, key string, v V) {
	if *m == nil {
		*m = map[string]V{}
	}
	(*m)[key] = v
}

// A settlement is a state and a view for which fsm.Place had no move to propose.
type settlement struct {
	of   *fsm.State // a state is never changed
	seen fsm.View
}

// place returns the moves that fsm.Place proposes. If that had none the last time, and neither the state nor the view
// has changed since then, place does not ask again.
func (d *Duties) place(v fsm.View) []fsm.Assign {
	if d.settled.of == d.State && d.settled.seen.Equal(v) {
		return nil
	}
	moves := fsm.Place(d.State, v)
	if len(moves) == 0 {
		d.settled = settlement{d.State, v}
	}
	return moves
}
