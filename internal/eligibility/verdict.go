package eligibility

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/humanize"
)

// Facts is what is known about one node and one group, apart from the replicated state.
type Facts struct {
	Alive, Stopping bool
	// Unable says why the node could not receive and apply an assignment; empty if it could.
	Unable               string
	LacksConfig          bool // the node's report is about an earlier configuration
	Unfit                election.Unfit
	NoAddress, NoAdverts bool // see election.GroupState
	// Cause is the node's own description of its reasons; empty if only their kind is known.
	Cause     string
	OtherRole bool // a health check that selects a role is not known to pass
	Overdue   bool // the node owns the group, and should have brought it up by now
	// Failure is FailedToOpen or RecentlyLost while placement avoids the node, and otherwise nil.
	Failure *Reason
}

// An Obstacle is a reason that applies to a node and a group.
type Obstacle struct {
	*Reason
	Node  string
	Group *fsm.Group
	Unfit election.Unfit // zero unless the node has reported the reason
	Cause string         // more exact than the reason's own text; may be empty
}

// A Verdict lists why a node cannot or should not hold a group, with the reasons about the whole node
// first. It is empty if nothing speaks against the node.
type Verdict []Obstacle

// IsAllowed reports whether the replicated state lets node n be given the group.
func IsAllowed(s *fsm.State, n fsm.Node, g *fsm.Group) bool {
	return n.Role == fsm.Member && !s.Drained[n.ID] && !g.Excludes(n.Name)
}

// Judge returns the verdict on node n as the owner of g.
func Judge(s *fsm.State, n fsm.Node, g *fsm.Group, f Facts) (v Verdict) {
	addIf := func(applies bool, o Obstacle) {
		if applies {
			o.Node = n.Name
			o.Group = g
			v = append(v, o)
		}
	}
	if n.Role != fsm.Member {
		addIf(true, Obstacle{Reason: Witness})
		return v
	}
	isOwner := s.Assignments[g.Name].Owner == n.ID
	isCandidate := f.Alive && !isOwner // an owner keeps its groups while it could not get others
	addIf(!f.Alive, Obstacle{Reason: Unreachable})
	addIf(f.Stopping, Obstacle{Reason: Stopping})
	addIf(isCandidate && f.Unable != "", Obstacle{Reason: NotOperational, Cause: f.Unable})
	addIf(isCandidate && f.LacksConfig, Obstacle{Reason: LacksConfig})
	addIf(s.Drained[n.ID], Obstacle{Reason: Drained})
	addIf(g.Excludes(n.Name), Obstacle{Reason: ZeroPriority})
	addIf(f.Unfit != 0, Obstacle{Reason: Of(f.Unfit), Unfit: f.Unfit, Cause: f.Cause})
	addIf(f.NoAddress || f.NoAdverts, f.addressObstacle())
	addIf(f.OtherRole && !isOwner, Obstacle{Reason: UnknownRole})
	addIf(f.Overdue, Obstacle{Reason: Overdue})
	addIf(f.Failure != nil, Obstacle{Reason: f.Failure})
	return v
}

// addressObstacle returns the obstacle for f.NoAddress or f.NoAdverts.
func (f Facts) addressObstacle() Obstacle {
	o := Obstacle{Reason: LostAddress, Unfit: election.UnfitNoAdvertSource}
	if f.NoAdverts {
		o.Reason = Of(o.Unfit)
	}
	if f.Unfit == 0 {
		o.Cause = f.Cause
	}
	return o
}

// Worst returns the first of the obstacles with the worst effect. For an empty verdict, the result has
// the effect None.
func (v Verdict) Worst() Obstacle {
	worst := Obstacle{Reason: noReason}
	for _, o := range v {
		if o.Effect > worst.Effect {
			worst = o
		}
	}
	return worst
}

// Has reports whether the verdict has the reason r.
func (v Verdict) Has(r *Reason) bool {
	return slices.ContainsFunc(v, func(o Obstacle) bool { return o.Reason == r })
}

// IsChosen reports whether the operator's setup keeps the group from the node, whatever its health.
func (v Verdict) IsChosen() bool {
	return slices.ContainsFunc(v, func(o Obstacle) bool { return o.Chosen })
}

// HasFault reports whether something is wrong with the node.
func (v Verdict) HasFault() bool {
	return slices.ContainsFunc(v, func(o Obstacle) bool { return o.IsFault() })
}

// IsExcludedByRelease reports whether "when_all_fail: release" keeps the node from being the last resort.
// That setting concerns only health checks, and not a node that lacks an address of its own.
func (o Obstacle) IsExcludedByRelease() bool {
	return o.FailsCheck && o.Group.WhenAllFail == fsm.AllFailRelease
}

// Predicate completes a sentence whose subject is the node, and calls the group by the given words.
func (o Obstacle) Predicate(group string) string { return o.expand(o.predicate, group) }

// Detail returns what follows the predicate, or "".
func (o Obstacle) Detail() string {
	if o.Cause != "" || o.Unfit == 0 {
		return o.Cause
	}
	return Describe(o.Unfit, o.Group)
}

// String returns the obstacle as a sentence. It does not name the group, so that equal obstacles of many
// groups can be merged.
func (o Obstacle) String() string {
	return o.Node + " " + o.Predicate("the group") + humanize.Prefixed(": ", o.Detail())
}

// Remedy returns what an operator can do to remove the obstacle at once, or "".
func (o Obstacle) Remedy() string { return o.expand(o.remedy, o.Group.Name) }

func (o Obstacle) expand(text, group string) string {
	return strings.ReplaceAll(strings.ReplaceAll(text, "{node}", o.Node), "{group}", group)
}

// Describe returns what a node's report of u means for the group g.
func Describe(u election.Unfit, g *fsm.Group) string {
	name := cmp.Or(g.Interface, "for its VIPs")
	if g.VRRP.Interface != "" && g.VRRP.Interface != g.Interface && u != election.UnfitCutOff {
		name = g.VRRP.Interface + " (vrrp.interface) or interface " + name // a report does not say which
	}
	text := DescribeOn(u, name)
	switch {
	case u != election.UnfitNoDevice:
	case g.Interface == "" && g.VRRP.Interface == "":
		return "no interface on that node is in the subnet of the VIPs"
	case slices.ContainsFunc(g.Addrs(), netip.Addr.Is6):
		return text + " or has IPv6 disabled"
	}
	return text
}

// DescribeOn is like Describe, for a caller that knows which interface is at fault.
func DescribeOn(u election.Unfit, iface string) string {
	return strings.ReplaceAll(Of(u).detail, "{interface}", iface)
}
