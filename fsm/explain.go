package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/util/slicesx"
)

// An Explanation describes why a group is on its current node and which events would move it.
type Explanation struct {
	Group string `json:"group"` // name of the group
	// Policy that chooses the owner: leader, priority or spread.
	Placement string `json:"placement"`
	Owner     string `json:"owner"` // name of the owner; empty if the group has none
	// Log index of the entry that assigned the owner; 0 if the group never had one.
	Epoch uint64 `json:"epoch"`
	// Why the owner was assigned; empty if the group never had one.
	Reason string `json:"reason"`
	// Why the previous owner was lost, if that node has reported it.
	Cause    string   `json:"cause,omitempty"`
	Together []string `json:"together,omitempty"` // other groups that move with this one
	// The owner, followed by the other nodes in the order in which they would be chosen.
	Candidates []Candidate `json:"candidates"`
	Next       []string    `json:"next"` // events that would move the group, one sentence each
}

// A Candidate describes one node as a possible owner of a group.
type Candidate struct {
	Name string `json:"name"` // name of the node
	// Priority plus the weights of health checks and tracked interfaces.
	Score int `json:"score"`
	// Whether the node is eligible for the group and those that move with it.
	Fit bool     `json:"fit"`
	Why []string `json:"why"` // arguments for and against this node
	// Faults that the node reports for the group or those that move with it, such as check-failed.
	// All make it ineligible, except for no-source-address while no other node is better off.
	Unfit []string `json:"unfit,omitempty"`
}

// ExplainMoves describes how the nodes rank for a group in the view v, and which rules would move
// the group. moves are the moves that the leader makes. The caller adds why a node is ineligible and
// what would happen if the owner failed, because both take more knowledge than a view has. If the
// group does not exist, the error matches ErrUnknown.
func ExplainMoves(s *State, v PlacementView, group string, moves []Assign) (Explanation, error) {
	x, err := newExplainer(s, v, group, moves)
	if err != nil {
		return Explanation{}, err
	}
	return x.explain(), nil
}

// An explainer describes one group in the current placement, before any planned move.
type explainer struct {
	*plan
	group    int   // index into plan.groups
	unit     *unit // the groups that are placed together with this one
	proposed []Assign
}

func newExplainer(s *State, v PlacementView, group string, moves []Assign) (*explainer, error) {
	i := slices.IndexFunc(s.Document.Groups, func(g Group) bool { return g.Name == group })
	if i < 0 {
		return nil, UnknownGroup(s.Document, group)
	}
	x := &explainer{plan: newPlan(s, v), group: i, proposed: moves}
	for unitIndex := range x.units {
		u := &x.units[unitIndex]
		if u.node = x.currentNode(u); u.node != noNode {
			u.manual = x.wasMovedManually(u, u.node)
			x.load[u.node] += x.spreadWeight(u)
		}
		if slices.Contains(u.members, i) {
			x.unit = u
		}
	}
	return x, nil
}

func (x *explainer) explain() Explanation {
	g := &x.groups[x.group]
	a := x.assignment(x.group)
	e := Explanation{Group: g.Name, Placement: g.placement().String(), Owner: displayName(x.state, a.Owner), Epoch: a.Epoch}
	if a.Epoch != 0 {
		e.Reason = a.Reason.String()
	}
	if change, ok := x.state.OwnerChange(g.Name, a.Epoch); ok {
		e.Cause = x.state.ExplainCause(change)
	}
	together := slices.Clone(x.unit.members)
	// Add the groups that should share a node with these, but are currently placed separately.
	for _, sibling := range x.unit.siblings {
		together = append(together, x.units[sibling].members...)
	}
	slices.Sort(together)
	e.Together = x.groupNames(slices.DeleteFunc(together, func(other int) bool { return other == x.group }))
	e.Candidates = x.candidates(x.unit, g)
	e.Next = x.describeNext()
	return e
}

func (p *plan) candidates(u *unit, g *Group) []Candidate {
	order := make([]nodeRank, len(p.nodes))
	for n := range p.nodes {
		order[n] = p.rankNode(u, n)
	}
	slices.SortFunc(order, func(a, b nodeRank) int {
		switch u.node {
		case a.node:
			return -1
		case b.node:
			return 1
		}
		return cmp.Or(cmp.Compare(p.nodes[a.node].Role, p.nodes[b.node].Role), a.compare(b))
	})
	return slicesx.Map(order, func(c nodeRank) Candidate {
		return Candidate{
			Name:  p.nodes[c.node].Name,
			Score: score(g, p.nodes[c.node], p.nodeViews[c.node]),
			Fit:   c.penalty <= penaltyFailedOpen,
			Why:   p.describeRank(u, g, c.node),
		}
	})
}

// notes collects the arguments for and against a node.
type notes []string

func (n *notes) addIf(when bool, format string, args ...any) {
	if when {
		*n = append(*n, fmt.Sprintf(format, args...))
	}
}

// describeRank returns the facts by which node n ranks as the owner of g.
func (p *plan) describeRank(u *unit, g *Group, n int) []string {
	node := p.nodes[n]
	nodeView := p.nodeViews[n]
	out := notes{}
	if node.Role != Member {
		return out
	}
	for _, m := range u.members {
		out.addIf(p.attempts[groupOnNode{m, n}], "gets one attempt despite its backoff, because %s lost its owner",
			p.groups[m].Name)
	}
	for _, i := range u.apart {
		r := &p.units[i]
		out.addIf(r.node == n, "owns %s, which must be apart from this group", p.unitName(r))
	}
	adjust := nodeView.Adjust[g.Name]
	out.addIf(adjust != 0, "has priority %d, adjusted by %+d for health checks and tracked interfaces",
		g.priority(node.Name), adjust)
	out.addIf(p.policyGroup(u).placement() == PlacementSpread, "has a load of %d", p.load[n])
	out.addIf(g.placement() == PlacementLeader && node.ID == p.view.Leader, "is the Raft leader")
	eligibleFor, ok := nodeView.FitFor[g.Name]
	out.addIf(ok && eligibleFor < g.Preempt.Delay, "has been eligible for %s of the %s preempt delay",
		eligibleFor.Round(time.Second), g.Preempt.Delay)
	return out
}

// describeNext describes the move that the group is about to make, or else the rules that would
// cause one.
func (x *explainer) describeNext() []string {
	if text := x.describeTransition(); text != "" {
		return []string{text}
	}
	out := x.describeReturn(x.unit, x.group)
	reason := x.exclusionReason(x.group, x.owner(x.group))
	out.addIf(reason != 0, "the group should move (%s), but stays until another node is eligible: %s",
		reason, reasonDescriptions[reason])
	isSplit := len(x.unit.siblings) > 0
	isHeldApart := isSplit && x.heldApart[x.state.Document.AffinityRoots()[x.group]]
	out.addIf(isHeldApart, "the groups that must be together are split, because the service of one failed to stop; "+
		"fix its hook, and move that group to the others")
	out.addIf(isSplit && !isHeldApart, "the groups that must be together are split, because every node is "+
		"ineligible for one of them or recently failed to bring it up; they will be reunited as soon as one node can "+
		"own them all")
	return slices.Concat(out, x.describePolicy(x.unit, &x.groups[x.group]), x.describeConflicts(x.unit, x.proposed))
}

// describeTransition describes a group that is moving or waits for an owner. It returns "" for any
// other group.
func (x *explainer) describeTransition() string {
	g := &x.groups[x.group]
	if reason := x.state.WaitReason(g); reason != "" {
		return reason
	}
	switch a, isMoving := findAssign(x.proposed, g.Name); {
	case isMoving && a.Owner.IsZero():
		return "the VIPs are being taken down: no node passes the health checks, and when_all_fail is release"
	case isMoving:
		return fmt.Sprintf("the group is moving to %s: %s", displayName(x.state, a.Owner), reasonDescriptions[a.Reason])
	case x.isWaitingForRole(x.group):
		return x.describeWaitForRole(x.group)
	case x.assignment(x.group).Owner.IsZero():
		return "no node is eligible; the group will go to the first node that becomes eligible"
	}
	return ""
}

// isWaitingForRole reports whether the group is down, and every node that could otherwise take it
// over is in another role.
func (p *plan) isWaitingForRole(group int) bool {
	if p.canServe(group, p.owner(group)) {
		return false
	}
	found := false
	for n := range p.nodes {
		if n == p.owner(group) || !p.canServe(group, n) {
			continue
		}
		if !p.isExcludedByRole(group, n) {
			return false
		}
		found = true
	}
	return found
}

// describeWaitForRole describes what would end the outage of a group for which isWaitingForRole is
// true.
func (p *plan) describeWaitForRole(group int) string {
	const next = "the group will go to the first node on which its role check passes"
	if p.assignment(group).Owner.IsZero() {
		return "the group is down, because no available node passes the role check; " + next
	}
	return fmt.Sprintf("the group is down, because %s and no other node passes the role check; %s",
		reasonDescriptions[p.exclusionReason(group, p.owner(group))], next)
}

// describePolicy describes when the placement policy would move the group away from a healthy
// owner.
func (p *plan) describePolicy(u *unit, g *Group) []string {
	text := ""
	_, hasReturned := p.findReturnedMember(u)
	switch {
	case g.placement() == PlacementLeader:
		text = "placement is leader: the owner keeps the group even if another node becomes the leader"
	case !g.Preempt.Yes:
		text = "preempt is off: the owner keeps the group while it is healthy"
	case hasReturned:
		text = "a move was undone: preempt does not apply until the group fails over or is moved again"
	case u.manual:
		text = "the group was moved manually: preempt does not apply until it fails over or is moved again"
	case g.placement() == PlacementPriority:
		text = fmt.Sprintf("preempt: the group moves to a node with a higher score once that node has been eligible for %s",
			g.Preempt.Delay)
	default:
		text = fmt.Sprintf("preempt: the group moves to a less loaded node once that node has been eligible for %s, if "+
			"the move reduces the difference in load by more than the group's weight", g.Preempt.Delay)
	}
	if g.hasWeights(p.checkWeights) {
		byWeights := "if a weighted health check or interface lowers the owner's score below another node's, " +
			"the group moves regardless of preempt"
		if hasDelay := g.Preempt.Yes && g.Preempt.Delay > 0; hasDelay {
			byWeights += "; a node that overtakes the owner by its own recovery waits for the preempt delay"
		}
		return []string{text, byWeights}
	}
	return []string{text}
}

// describeConflicts lists the units that share a node with u although they should be apart from it,
// and where the planned moves send each of them.
func (p *plan) describeConflicts(u *unit, plan []Assign) (out []string) {
	for _, i := range u.apart {
		r := &p.units[i]
		if u.node == noNode || r.node != u.node {
			continue
		}
		outcome := "but no other node can take either group"
		if a, ok := findAssign(plan, p.policyGroup(r).Name); ok {
			outcome = "which is moving to " + cmp.Or(displayName(p.state, a.Owner), "no node")
		}
		out = append(out, fmt.Sprintf("the group must be apart from %s, %s", p.unitName(r), outcome))
	}
	return out
}

func (p *plan) groupNames(groups []int) (out []string) {
	for _, g := range groups {
		out = append(out, p.groups[g].Name)
	}
	return out
}

func (p *plan) unitName(u *unit) string { return strings.Join(p.groupNames(u.members), " and ") }

// reasonDescriptions maps each Reason to a human-readable explanation.
var reasonDescriptions = map[Reason]string{
	ReasonFirstOwner:      "it has no owner",
	ReasonLost:            "its owner is unreachable from a majority of voters",
	ReasonTakeoverTimeout: "its owner did not bring it up in time",
	ReasonUnfit:           "its owner is ineligible",
	ReasonShutdown:        "its owner is stopping",
	ReasonConfigChanged:   "its owner has priority 0 in the cluster configuration",
	ReasonOwnerRemoved:    "its owner is no longer a member of the cluster",
	ReasonCheck:           "its owner fails a health check, or a weighted one has lowered its score",
	ReasonDrain:           "its owner is drained",
	ReasonPreempt:         "that node is preferred, and preempt is on",
	ReasonAntiAffinity:    "it must be apart from another group",
	ReasonAffinity:        "it must be together with groups on that node",
	ReasonCheckRecovered:  "that node passes the health checks",
	ReasonNoLAN:           "its owner cannot reach the LAN of the VIPs",
	ReasonStartFailed:     "the before_active hook failed on its owner",
	ReasonStopFailed:      "its service failed to stop on that node",
}

func findAssign(all []Assign, group string) (Assign, bool) {
	return slicesx.Find(all, func(a Assign) bool { return a.Group == group })
}

// displayName returns the node's name, with the suffix " (removed)" if the node was retired. It
// returns "" for the zero ID.
func displayName(s *State, id InstanceID) string {
	if _, removed := s.Retired[id]; removed {
		return s.NameOf(id) + " (removed)"
	}
	return s.NameOf(id)
}

// UnknownGroup returns the error for a group that is not in d. The error matches ErrUnknown and
// lists the first few groups that do exist.
func UnknownGroup(d Document, group string) error {
	var names []string
	for _, g := range d.Groups[:min(len(d.Groups), 12)] {
		names = append(names, g.Name)
	}
	known := cmp.Or(strings.Join(names, ", "), "none")
	if more := len(d.Groups) - len(names); more > 0 {
		known += fmt.Sprintf(" and %d more", more)
	}
	return unknownError(fmt.Sprintf("unknown group %q; configured groups: %s", group, known))
}

// An unknownError is an ErrUnknown with a custom message.
type unknownError string

// Error implements error.
func (u unknownError) Error() string { return string(u) }

// Is reports whether target is ErrUnknown.
func (u unknownError) Is(target error) bool { return target == ErrUnknown }
