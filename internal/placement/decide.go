package placement

import (
	"slices"

	"github.com/quorate/quorate/fsm"
)

// A Decision is the result of Decide.
type Decision struct {
	Moves    []fsm.Assign // the assignments to propose, in this order
	Withheld []Withheld   // in the order in which they were withheld; a group can appear more than once
	// NeedsContact means that the leader is giving up a group beside a shared witness, and so depends on
	// Node.ConfirmedContact.
	NeedsContact bool
}

// A Withheld is a move that fsm.Place proposes, and the reason why the leader does not make it now.
type Withheld struct {
	fsm.Assign
	Objection Objection
}

// An Objection is the reason why a move is withheld. Zero means that the move may be made.
type Objection uint8

const (
	_                Objection = iota
	OwnerUnsettled             // the failure on the owner has not been confirmed, or is ending
	TargetPending              // the target has yet to run the health check
	TargetDoubtful             // the health check has recently failed on the target too
	TargetNoBetter             // the weights lower the target's priority at least as much
	TargetUninformed           // the target may share the owner's problem without having reported it
	ConfigPending              // the nodes are catching up with a configuration change
	ChecksPending              // a possible owner has yet to report the first result of a health check
	FaultFollows               // the fault appears to follow the group from one owner to the next
	ContactPending             // the leader needs a new round trip to the target
	AlreadyProposed            // an assignment of the group is waiting to be committed
	Queued                     // too many groups are being brought up
)

// Decide returns the moves that the leader makes, and those that it withholds.
func Decide(in *Inputs) Decision { return new(Planner).Decide(in) }

// A Planner is like Decide, but saves the work of fsm.Place while nothing changes. The zero value is
// ready to use.
type Planner struct {
	// The last arguments and result of fsm.Place. States are immutable, so the pointer identifies one.
	state *fsm.State
	view  fsm.PlacementView
	moves []fsm.Assign
}

// Decide returns the same result as the function Decide.
func (p *Planner) Decide(in *Inputs) Decision {
	var d Decision
	if in.Uninformed {
		return d
	}
	var unserved map[string]bool
	if in.ConfigPending {
		unserved = in.Unserved()
	}
	d.Moves, d.Withheld = p.placeWithEvidence(in, in.decisionView(unserved))
	d.withhold(func(a fsm.Assign) Objection { return in.objectionTo(a, unserved[a.Group]) })
	d.returnGroups(in)
	d.awaitContact(in)
	d.admit(in)
	for i, a := range d.Moves {
		// To fsm.Place, a failed before_active hook looks like a failed health check.
		if a.Reason == fsm.ReasonCheck && in.Nodes[in.Owner(a.Group)].Reports[a.Group].StartFailed {
			d.Moves[i].Reason = fsm.ReasonStartFailed
		}
	}
	return d
}

// decisionView is like View, but leaves out what cannot be trusted shortly after a change, except for the
// unserved groups.
func (in *Inputs) decisionView(unserved map[string]bool) fsm.PlacementView {
	v := in.View()
	if in.ConfigPending {
		DropCheckResults(v, unserved)
	}
	// Pending would also hold back the groups that follow an unserved one, and a move because of its weights.
	v.Pending = in.ConfigPending && len(unserved) == 0 || in.PeerAhead || len(in.Proposed) > 0
	return v
}

// place returns the result of fsm.Place. It retains v, which the caller must not modify.
func (p *Planner) place(s *fsm.State, v fsm.PlacementView) []fsm.Assign {
	if p.state != s || !p.view.Equal(v) {
		*p = Planner{state: s, view: v, moves: fsm.Place(s, v)}
	}
	return slices.Clone(p.moves)
}

// withhold withholds each move for which objectionTo returns an objection.
func (d *Decision) withhold(objectionTo func(fsm.Assign) Objection) {
	made := d.Moves[:0]
	for i, a := range d.Moves {
		if o := objectionTo(a); o != 0 {
			d.Withheld = slices.Grow(d.Withheld, len(d.Moves)-i) // thousands of moves can be queued
			d.Withheld = append(d.Withheld, Withheld{a, o})
		} else {
			made = append(made, a)
		}
	}
	d.Moves = made
}

// objectionTo returns why it is too early for the move a, or zero. isUnserved means that the group cannot
// wait for the nodes to agree on the configuration.
func (in *Inputs) objectionTo(a fsm.Assign, isUnserved bool) Objection {
	hasNoOwner := in.Owner(a.Group).IsZero()
	switch {
	case in.ConfigPending && !isUnserved && (hasNoOwner || isOptional(a.Reason)),
		in.PeerAhead && a.Reason.OwnerKeepsServing():
		return ConfigPending // the move is not urgent, and a second one might soon follow
	case in.AwaitsChecks[a.Group] && (in.IsNew(a.Group) || a.Reason.OwnerKeepsServing()):
		return ChecksPending
	case IsFailover(a.Reason) && in.Delayed[a.Group] > 0:
		return FaultFollows
	case in.hasUninformedTarget(a):
		return TargetUninformed
	}
	return 0
}

// isOptional reports whether a group that does not move for the reason r stays up.
func isOptional(r fsm.Reason) bool {
	return r.OwnerKeepsServing() || r == fsm.ReasonPreempt || r == fsm.ReasonAffinity || r == fsm.ReasonAntiAffinity
}

// IsFailover reports whether a group that moves for the reason r has lost its owner.
func IsFailover(r fsm.Reason) bool { return r == fsm.ReasonLost || r == fsm.ReasonTakeoverTimeout }

// hasUninformedTarget reports whether a would take a group from an owner that keeps serving, and give it
// to a node that may share the owner's problem without having reported it. A node that returns from a
// partition is reachable before its new report has arrived. One that has just started, and so is not
// ready to vote, has yet to compare its LANs with those of its peers.
func (in *Inputs) hasUninformedTarget(a fsm.Assign) bool {
	isPreemption := a.Reason == fsm.ReasonPreempt
	if a.Owner.IsZero() || a.Owner == in.Self || !isPreemption && !a.Reason.OwnerKeepsServing() {
		return false
	}
	target := in.Nodes[a.Owner]
	switch {
	case !target.Recent:
		return true
	case isPreemption: // a node that still takes itself for the owner reports no doubts about its LAN
		return target.Applied < in.State.Assignments[a.Group].Epoch
	}
	return a.Reason == fsm.ReasonNoLAN && !target.VoterReady
}

// awaitContact withholds the moves to a node that takes over from the ineligible leader, until the leader
// has made a new round trip to that node. leader/roundtrip.go explains why. That includes the moves of
// other groups, such as those that must be together, because any entry would do the same harm.
func (d *Decision) awaitContact(in *Inputs) {
	needsContact := func(a fsm.Assign) bool { return a.Reason == fsm.ReasonUnfit && in.Owner(a.Group) == in.Self }
	d.NeedsContact = in.HasSharedWitness && slices.ContainsFunc(d.Moves, needsContact)
	if !d.NeedsContact {
		return
	}
	awaited := map[fsm.InstanceID]Objection{}
	for _, a := range d.Moves {
		if needsContact(a) && !in.Nodes[a.Owner].ConfirmedContact {
			awaited[a.Owner] = ContactPending
		}
	}
	d.withhold(func(a fsm.Assign) Objection { return awaited[a.Owner] })
}
