package leader

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/humanize"
)

// node finds a node by its name.
func (lc *Controller) nodeByName(name string) (none fsm.Node, _ error) {
	if !lc.State.Formed() {
		return none, fsm.ErrNotFormed
	}
	if n, ok := lc.State.NodeByName(name); ok {
		return n, nil
	}
	for _, was := range lc.State.Retired {
		if was.Name == name {
			return none, fmt.Errorf("node %q was removed; `quorate members` lists those that there are", name)
		}
	}
	return none, fmt.Errorf("there is no node %q; `quorate members` lists them", name)
}

// passing refuses an order for a reason that is often over in a moment: a node that has just started says that it can hold nothing, until it
// has found its devices and removed what an earlier process had left.
type transientError struct{ error }

// Sure reports whether this node knows enough to judge an order that was given at that instant, with the result refused. A node counts as heard until it has been silent
// for a lease, and an order that relies on it would be wrong if it had just died. So when a renewal is overdue, the order waits until it comes, or
// until the node counts as lost. It also waits for a node that is about to say that it has let go of an address. That takes a lease at most.
func (lc *Controller) CanDecide(issuedAt election.Instant, validationErr error) bool {
	if _, transient := errors.AsType[transientError](validationErr); transient && lc.Since(issuedAt) < core.StartupGrace {
		return false
	}
	const late = 5.0 / 12 // a quarter more than the usual third of a lease
	return !lc.AnyOtherNode(func(n fsm.Node) bool {
		p, lease := lc.Peer(n.ID), lc.Detector.LeaseOf(n.ID)
		if !lc.ReceivesFrom(n.ID) || lc.Since(issuedAt) > lease {
			return false
		}
		overdue := time.Duration(late * float64(lease))
		return !lc.Detector.HeardWithin(lc.Now, n.ID, overdue) || p.SinceLastFromUs > overdue || p.LatestApplied > lc.State.Index ||
			slices.ContainsFunc(lc.State.HeldOn, func(h fsm.HeldOn) bool { return h.Node == n.ID })
	})
}

// Drain checks that a node can be drained, or undrained if yes is false, and returns the command for it.
func (lc *Controller) Drain(node string, drained bool, by string) (none fsm.Command, _ error) {
	n, err := lc.nodeByName(node)
	if err != nil {
		return none, err
	}
	return fsm.Command{Drain: &fsm.Drain{Node: n.ID, Drained: drained, By: by}}, nil
}

// Remove checks that a node can be removed, and returns the command for it. It never leaves a cluster without a voter, and
// never has the others answer beside a node that may hold an address on.
func (lc *Controller) Remove(r core.Removal) (none fsm.Command, _ error) {
	n, err := lc.nodeByName(r.Node)
	if err != nil {
		return none, err
	}
	if len(lc.State.Nodes) == 1 || !slices.ContainsFunc(lc.VoterLog.Last.Voters, func(id fsm.InstanceID) bool { return id != n.ID && !lc.IsRemoved(id) }) {
		return none, fmt.Errorf("node %s is the last voter: without one nothing can be decided any more, so not even --force removes it; "+
			"to end the cluster stop its daemon and remove its data_dir", n.Name)
	}
	if a, lost := lc.mayHoldUnconfirmed(n.ID); a.IsValid() && !r.Stopped {
		problem, hint := "is not heard, and may hold %[2]s on without proof", "switch its host off, unless that runs with a new data_dir by now"
		switch {
		case !lc.IsAlive(n.ID):
		case lost:
			problem, hint = "has just lost %[2]s, and has not said yet that it has let go of it", "try again in some seconds, or switch its host off"
		default:
			problem = "owns %[2]s, and would hold it on without proof if it were cut off now"
			hint = "move its groups away with `quorate drain " + n.Name + "`, and remove it then; if nobody else can take them, switch its host off"
		}
		return none, fmt.Errorf("node %[1]s "+problem+" (on_quorum_loss: hold). Once it is removed nobody waits for it any more, so two nodes could answer: "+
			"%[3]s, and then `quorate remove %[1]s --stopped`", n.Name, a, hint)
	}
	if !r.Force {
		if err := lc.checkRemovable(n); err != nil {
			return none, err
		}
	}
	return fsm.Command{Retire: &fsm.Retire{Node: n.ID, By: r.By, Running: !r.Stopped && lc.State.Level >= 5}}, nil
}

// removable returns an error if the removal of the node would cost service now.
func (lc *Controller) checkRemovable(n fsm.Node) error {
	// The voters are removed one by one, and each set on the way needs its majority. So there must be one without this
	// node, and one without this node and those that were removed before it.
	if err := cmp.Or(
		lc.checkQuorumWithout(n, func(id fsm.InstanceID) bool { return id == n.ID }),
		lc.checkQuorumWithout(n, func(id fsm.InstanceID) bool { return id == n.ID || lc.IsRemoved(id) }),
	); err != nil {
		return err
	}
	if !lc.IsAlive(n.ID) {
		return nil
	}
	var owned []string
	for _, g := range lc.State.Document.Groups {
		if lc.GroupOwner(g.Name) == n.ID {
			owned = append(owned, g.Name)
		}
	}
	if len(owned) > 0 {
		return fmt.Errorf("node %s is alive and owns %s: move them away first with `quorate drain %s`, and remove it then; "+
			"--force removes it at once, and clients wait while others take over", n.Name, strings.Join(owned, ", "), n.Name)
	}
	return nil
}

// enoughWithout returns an error if this node does not hear a majority of the voters that are left.
func (lc *Controller) checkQuorumWithout(n fsm.Node, excluded func(fsm.InstanceID) bool) error {
	alive := 0
	var unreachable []string
	for _, id := range lc.VoterLog.Last.Voters {
		switch {
		case excluded(id):
		case lc.ReceivesFrom(id):
			alive++
		default:
			unreachable = append(unreachable, lc.NodeName(id))
		}
	}
	remaining := alive + len(unreachable)
	if need := remaining/2 + 1; alive < need {
		return fmt.Errorf("without node %s the cluster has no majority: %d of the %d voters that are left are heard, and %d are needed (not heard: %s); "+
			"start them first, or remove those that are lost; --force removes it all the same, and then nothing is held, or decided, before enough of them are back",
			n.Name, alive, remaining, need, strings.Join(unreachable, ", "))
	}
	return nil
}

// Apply checks a new version of a part of the document against the cluster, and returns the command that puts it in. Seen is the revision
// for which it was made, and zero means the present one. Other parts may have changed since.
func (lc *Controller) Apply(doc fsm.Document, baseRevision uint64, by string) (none fsm.Command, _ error) {
	if !lc.State.Formed() {
		return none, fsm.ErrNotFormed
	}
	current := lc.State.Document
	if baseRevision == 0 {
		baseRevision = current.Revision
	}
	if last := lc.State.Changed(doc.Part); baseRevision < last || baseRevision > current.Revision {
		r, _ := lc.State.Revision(last) // it may be forgotten
		return none, fmt.Errorf("the document is at revision %d%s, and this change was made for revision %d: see what changed with `quorate diff`, and apply again: %w",
			last, humanize.Prefixed(", applied by ", r.By), baseRevision, fsm.ErrStale)
	}
	doc, err := current.With(doc)
	if err != nil {
		return none, err
	}
	for _, c := range doc.Checks {
		if c.HTTP != nil && c.HTTP.OwnHost() && lc.State.Level < 5 { // earlier versions would ask the loopback address
			return none, fmt.Errorf("checks.%s: a URL without a host takes level 5, and the cluster goes by level %d: install this version on every node first",
				c.Name, lc.State.Level)
		}
	}
	doc.Revision = 0
	doc.MaxHold = max(doc.MaxHold, current.MaxHold) // MaxHold is never lowered, and a file that has only groups does not name one
	// A node of an older version would stop at what it does not know, even if the others refuse it.
	if err := lc.State.Check(doc); err != nil {
		return none, err
	}
	c := fsm.Command{Replace: &fsm.Replace{Seen: current.Revision, Document: doc, By: by}}
	return c, lc.checkSingleOwner(c)
}

// Explain says why a group is where it is, and what would move it.
func (lc *Controller) Explain(group string) (fsm.Explanation, error) {
	if !lc.State.Formed() {
		return fsm.Explanation{}, fsm.ErrNotFormed
	}
	v := lc.View()
	for id, n := range v.Nodes {
		for _, g := range lc.State.Document.Groups {
			if n.Unfit[g.Name] || n.Failing[g.Name] {
				setLazy(&n.Cause, g.Name, lc.ineligibleReason(id, g))
			}
		}
		v.Nodes[id] = n
	}
	e, err := fsm.Explain(lc.State, v, group)
	if err == nil && !lc.HasQuorum() {
		e.Next = []string{"nothing moves it now: this node hears no majority of the voters, and without one no owner is named; quorate status says who is missing"}
	}
	return e, err
}

// cause tells people why a node cannot hold a group now. About this node it says everything. About another one it says
// what that node's renewals tell, and where to read the rest.
func (lc *Controller) ineligibleReason(id fsm.InstanceID, group fsm.Group) string {
	if id == lc.Self.ID {
		return lc.Local.IneligibleReason(group.Name)
	}
	if u := lc.LastReport(id, group.Name).Unfit; u != 0 {
		return core.DescribeIneligible(u, group) + "; `quorate status` there says more"
	}
	return "" // it has not judged itself by the present document yet
}
