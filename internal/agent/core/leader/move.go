package leader

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// Move validates a manual move and returns the command for it.
func (c *Controller) Move(group, node string) (none fsm.Command, _ error) {
	g, ok := c.shared.State.Document.Group(group)
	if !ok {
		return none, fsm.UnknownGroup(c.shared.State.Document, group)
	}
	n, err := c.nodeByName(node)
	if err != nil {
		return none, err
	}
	a := c.shared.State.Assignments[group]
	// A move makes a node forget a lost address. An owner needs that too, and keeps serving under the new epoch.
	if a.Owner == n.ID && !c.LastReport(n.ID, group).NoAddress {
		return none, fmt.Errorf("group %s is on %s already", group, node)
	}
	in := c.Inputs()
	verdict := in.Verdict(n, &g)
	if o, found := slicesx.Find(verdict, func(o eligibility.Obstacle) bool { return o.BlocksMove() }); found {
		if o.Unfit == election.UnfitRoleCheckFailed && verdict.Has(eligibility.LostAddress) {
			return none, transientError{fmt.Errorf("node %s cannot hold group %s: %s; %w", node, group, o.Name, core.ErrReplicaLostAddress)}
		}
		// If this node receives from an unreachable target, a majority might soon do so as well.
		if o.Lasting && !(o.Reason == eligibility.Unreachable && in.Nodes[n.ID].Heard) {
			return none, refusalOf(o)
		}
		return none, transientError{refusalOf(o)}
	}
	if reason := in.WhyStaysDown(group, n.ID); reason != "" {
		return none, transientError{fmt.Errorf("the VIPs would stay down on %s: %s", node, reason)}
	}
	return fsm.Command{Assign: &fsm.Assign{Group: group, Owner: n.ID, Seen: a.Epoch, Reason: fsm.ReasonMove}}, nil
}

// EffectsOf returns what the manual move a does besides moving its group.
func (c *Controller) EffectsOf(a fsm.Assign) nodestatus.MoveEffects {
	set := c.shared.State.Document.AffinitySetOf(a.Group)
	effects := nodestatus.MoveEffects{
		EndsAddressLoss: slices.ContainsFunc(set, func(g *fsm.Group) bool { return c.LastReport(a.Owner, g.Name).NoAddress }),
	}
	if len(set) > 1 {
		effects.Followers = c.Inputs().Followers(a)
	}
	return effects
}

// refusalOf returns the error for a move that the obstacle o blocks.
func refusalOf(o eligibility.Obstacle) error {
	if o.Unfit != 0 {
		return fmt.Errorf("node %s cannot hold group %s: %s; run `quorate explain %[2]s` for details",
			o.Node, o.Group.Name, o.Name)
	}
	return fmt.Errorf("node %s%s", o, humanize.Prefixed(": first ", o.Remedy()))
}
