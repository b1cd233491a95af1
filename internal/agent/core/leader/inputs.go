package leader

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// View returns this node's knowledge of all nodes, as input for fsm.Place.
func (c *Controller) View() fsm.PlacementView {
	v := c.reportedView()
	for id, n := range v.Nodes {
		if id != c.shared.Self.ID && n.Alive && (c.shared.Peer(id).Applied < c.documentIndex || c.whyUnassignable(id) != "") {
			// The peer has not applied the current configuration, so its eligibility is unknown, or it
			// would not learn of an assignment. It keeps its groups and gets no others.
			for _, g := range c.shared.State.Document.Groups {
				if c.shared.GroupOwner(g.Name) != id {
					setLazy(&n.Unfit, g.Name, true)
				}
			}
			v.Nodes[id] = n
		}
	}
	c.addOpeningStatus(v)
	return v
}

// whyUnassignable returns why a node could not receive and apply an assignment, or "" if it could.
// Giving such a node a group would only cause an outage.
func (c *Controller) whyUnassignable(id fsm.InstanceID) string {
	if reason := c.shared.UnableReason(c.shared.Now, id); reason != "" {
		return reason
	}
	if c.shared.Leader.Self && !c.shared.HasMutualContact(id) {
		return "it cannot exchange UDP datagrams with the leader, " + c.shared.Self.Name + "; check the network between them"
	}
	return ""
}

// reportedView returns the state of each node as that node reports it, based on the configuration
// revision that it has applied.
func (c *Controller) reportedView() fsm.PlacementView {
	v := fsm.PlacementView{Leader: c.shared.Leader.ID, Nodes: map[fsm.InstanceID]fsm.NodeView{}}
	for id := range c.shared.State.Nodes {
		v.Nodes[id] = c.nodeView(id)
	}
	return v
}

// addOpeningStatus marks in v, the input to placement, the nodes that recently failed to start
// serving a group, and the owners that are taking too long to start. It pins the groups whose
// before_active hook is running.
func (c *Controller) addOpeningStatus(v fsm.PlacementView) {
	extra := &openAllowance{controller: c}
	for name, o := range c.openings {
		for id, f := range o.failed {
			if n, known := v.Nodes[id]; known && c.isBackingOff(id, f) {
				setLazy(&n.Failed, name, max(f.count, 1))
				v.Nodes[id] = n
			}
		}
		a := c.shared.State.Assignments[name]
		if n, known := v.Nodes[a.Owner]; known && a.Epoch == o.epoch &&
			c.isOverdue(name, a.Owner, o, extra) {
			setLazy(&n.Overdue, name, true)
			v.Nodes[a.Owner] = n
		}
		if c.isStartingUndisturbed(name, o) {
			c.pinToOwner(v, name)
		}
	}
}

// CanServe reports whether the cluster could serve at least one group if no other host had its
// VIPs. Facts that this node cannot know yet are assumed to be favorable.
func (c *Controller) CanServe() bool {
	informed := c.readySince != 0 && c.shared.Since(c.readySince) > core.StartupGrace
	for id := range c.shared.State.Nodes {
		v := fsm.PlacementView{Nodes: map[fsm.InstanceID]fsm.NodeView{id: {Alive: !informed || c.shared.IsAlive(id)}}}
		for i := range c.shared.State.Document.Groups {
			g := &c.shared.State.Document.Groups[i]
			// A drained node keeps its groups until another node can take them.
			keeps := c.shared.GroupOwner(g.Name) == id && v.Nodes[id].Alive
			u := c.LastReport(id, g.Name).Unfit
			noLink := informed && (u == election.UnfitNoDevice || u == election.UnfitNoCarrier)
			if (keeps || fsm.Eligible(c.shared.State, v, g, id)) && !noLink {
				return true
			}
		}
	}
	return false
}

func (c *Controller) nodeView(id fsm.InstanceID) fsm.NodeView {
	n := fsm.NodeView{Alive: c.shared.IsAlive(id)}
	if id == c.shared.Self.ID {
		n.Stopping = c.shared.Stopping
		for s := range c.Local.NotableReports() {
			c.addGroupReport(&n, id, s, c.shared.State.Index)
		}
	} else {
		p := c.shared.Peer(id)
		n.Stopping = p.Health.Stopping
		for name, g := range p.Groups {
			if a := c.shared.State.Assignments[name]; a.Owner == id && p.Applied < a.Epoch {
				// The report predates the node's assignment. An operator or placement might have moved
				// the group there despite a backoff or a lack of LAN.
				g.StartFailed = false
				if isOverridable(g.Unfit) {
					g.Unfit = 0
				}
			}
			c.addGroupReport(&n, id, g.GroupState, p.Applied)
		}
	}
	c.addEligibleDurations(id, &n)
	return n
}

// isOverridable reports whether an operator may move a group to a node that reports the reason u.
func isOverridable(u election.Unfit) bool {
	return u == election.UnfitNoLAN || u == election.UnfitBackoff
}

// addGroupReport adds a report about one group to the view n of the node id, which made the report
// at the log index applied.
func (c *Controller) addGroupReport(n *fsm.NodeView, id fsm.InstanceID, s election.GroupState, applied uint64) {
	if c.hasOtherRole(s, applied) {
		setLazy(&n.OtherRole, s.Group, true)
	}
	if s.Unfit == election.UnfitBackoff && c.shared.GroupOwner(s.Group) != id {
		setLazy(&n.BackingOff, s.Group, true)
	} else if s.StartFailed {
		setLazy(&n.StartFailed, s.Group, true)
	}
	switch s.Unfit {
	case 0:
	case election.UnfitCheckFailed, election.UnfitNoAdvertSource, election.UnfitRoleCheckFailed, election.UnfitBackoff:
		setLazy(&n.Failing, s.Group, true)
	case election.UnfitCheckNotPassedYet:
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
func setLazy[K comparable, V any](m *map[K]V, key K, v V) {
	if *m == nil {
		*m = map[K]V{}
	}
	(*m)[key] = v
}

// A noopPlacement records inputs (a replicated state and a view of the nodes) for which fsm.Place
// proposed no moves.
type noopPlacement struct {
	state *fsm.State // states are immutable, so the pointer identifies one
	view  fsm.PlacementView
}

// place returns the moves that fsm.Place proposes. It skips the call if the state and the view
// equal those of the last call that proposed no moves.
func (c *Controller) place(v fsm.PlacementView) []fsm.Assign {
	if c.lastNoop.state == c.shared.State && c.lastNoop.view.Equal(v) {
		return nil
	}
	moves := fsm.Place(c.shared.State, v)
	if len(moves) == 0 {
		c.lastNoop = noopPlacement{c.shared.State, v}
	}
	return moves
}
