package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// An Explanation tells people why a group is where it is, and what would move it.
type Explanation struct {
	Group     string   `json:"group"`              // the group's name
	Placement string   `json:"placement"`          // how the owner is chosen: leader, priority or spread
	Owner     string   `json:"owner"`              // empty if nobody owns it
	Epoch     uint64   `json:"epoch"`              // the log index of the entry that named the owner; 0 if there was never one
	Reason    string   `json:"reason"`             // why it was given to this owner; empty if there was never one
	Together  []string `json:"together,omitempty"` // other groups that move with it
	// the owner, then the other nodes in the order in which they would get it
	Candidates []Candidate `json:"candidates"`
	Next       []string    `json:"next"` // what would move it, in a sentence each
}

// A Candidate is a node from the view of one group's placement.
type Candidate struct {
	Name  string   `json:"name"`  // the node's name
	Score int      `json:"score"` // the priority, with what checks and tracked devices add to it
	Fit   bool     `json:"fit"`   // it could hold the group, and those that move with it
	Why   []string `json:"why"`   // what speaks for and against it
}

// Explain explains why the group is where it is in this view, and what would move it. Its error is an ErrUnknown.
func Explain(s *State, v View, group string) (Explanation, error) {
	i := slices.IndexFunc(s.Document.Groups, func(g Group) bool { return g.Name == group })
	if i < 0 {
		return Explanation{}, UnknownGroup(s.Document, group)
	}
	a, g := s.Assignments[group], &s.Document.Groups[i]
	e := Explanation{Group: group, Placement: g.placement().String(), Owner: nameOf(s, a.Owner), Epoch: a.Epoch}
	if a.Epoch != 0 {
		e.Reason = a.Reason.String()
	}
	p := newPlan(s, v)
	var u *unit                // the one of the group
	for one := range p.units { // each is where it was before the first step of the plan
		to := &p.units[one]
		if to.at = p.anchor(to); to.at != nowhere {
			to.byHand = p.byHand(to, to.at)
			p.load[to.at] += p.heft(to)
		}
		if slices.Contains(to.members, i) {
			u = to
		}
	}
	together := slices.Clone(u.members)
	for _, apart := range u.split { // they are placed apart from it for now
		together = append(together, p.units[apart].members...)
	}
	slices.Sort(together)
	e.Together = p.names(slices.DeleteFunc(together, func(other int) bool { return other == i }))
	e.Candidates = p.candidates(u, g)
	e.Next = p.next(u, i)
	return e, nil
}

func (p *plan) candidates(u *unit, g *Group) []Candidate {
	order := make([]offer, len(p.nodes))
	for n := range p.nodes {
		order[n] = p.offer(u, n)
	}
	slices.SortFunc(order, func(a, b offer) int {
		switch u.at {
		case a.node:
			return -1
		case b.node:
			return 1
		}
		return cmp.Or(cmp.Compare(p.nodes[a.node].Role, p.nodes[b.node].Role), a.compare(b))
	})
	return slicesx.Map(order, func(c offer) Candidate {
		return Candidate{
			Name: p.nodes[c.node].Name, Score: score(g, p.nodes[c.node], p.seen[c.node]),
			Fit: c.harm <= triedInVain, Why: p.why(u, g, c),
		}
	})
}

// why returns what speaks for and against a node.
func (p *plan) why(u *unit, g *Group, c offer) []string {
	node, seen := p.nodes[c.node], p.seen[c.node]
	why := []string{}
	say := func(when bool, format string, args ...any) {
		if when {
			why = append(why, fmt.Sprintf(format, args...))
		}
	}
	say(p.s.Assignments[g.Name].Owner == node.ID, "owns it")
	if node.Role != Member {
		return append(why, fmt.Sprintf("is a %s and never holds an address", node.Role))
	}
	say(!seen.Alive, "is not heard by a majority")
	say(seen.Stopping, "is stopping")
	say(p.s.Drained[node.ID], "is drained")
	for _, m := range u.members {
		name, it := p.groups[m].Name, "it"
		if name != g.Name {
			it = name + ", which moves with it"
		}
		cause := humanize.With(": ", seen.Cause[name])
		say(p.groups[m].priority(node.Name) == 0, "has priority 0 for %s: never there", it)
		say(seen.Unfit[name], "says that it cannot hold %s now%s", it, cause)
		say(seen.Failing[name], "fails a check of %s%s", it, cause)
		say(seen.NoLAN[name], "does not reach the LAN of %s, and others there reach each other", it)
		say(seen.Overdue[name], "has not opened %s in time", it)
	}
	say(c.failed > 0, "was tried in vain %d×", c.failed)
	for _, i := range u.rival {
		r := &p.units[i]
		say(r.at == c.node, "has %s, which is to be apart from it", p.list(r))
	}
	adjust := seen.Adjust[g.Name]
	say(adjust != 0, "has priority %d and %+d by checks and devices", g.priority(node.Name), adjust)
	say(p.policy(u).placement() == PlacementSpread, "carries a weight of %d", p.load[c.node])
	say(g.placement() == PlacementLeader && node.ID == p.v.Leader, "leads the cluster")
	long, counts := seen.FitFor[g.Name]
	say(counts && long < g.Preempt.Delay, "has been fit for %s of the %s that preempt waits", long.Round(time.Second), g.Preempt.Delay)
	return why
}

// next says what Place is about to do with a group, or what would make it do something.
func (p *plan) next(u *unit, group int) []string {
	g := &p.groups[group]
	if why := p.s.AwaitedWhy(g); why != "" {
		return []string{why}
	}
	plan := Place(p.s, p.v)
	if a, ok := assignOf(plan, g.Name); ok {
		if a.Owner.IsZero() {
			return []string{"nobody will hold it: no node passes its checks, and when_all_fail is release"}
		}
		return []string{fmt.Sprintf("it goes to %s now: %s", nameOf(p.s, a.Owner), reasonsWhy[a.Reason])}
	}
	if p.assigned(group).Owner.IsZero() {
		return []string{"it goes to the first node that is fit for it; none is"}
	}
	first := p.gone(g)
	if why := p.objection(group, p.owner(group)); why != 0 {
		first = fmt.Sprintf("it should leave (%s), and stays until another node is fit: %s", why, reasonsWhy[why])
	}
	out := []string{first}
	if len(u.split) > 0 {
		out = append(out, "no node can be given all groups that are to be together: each is unfit for one, or has just failed to open it; they gather as soon as one can")
	}
	out = append(out, p.ofPolicy(u, g)...)
	return append(out, p.company(u, plan)...)
}

// gone says where the group would go if its owner were lost now.
func (p *plan) gone(g *Group) string {
	owner := p.s.Assignments[g.Name].Owner
	lost := View{Leader: p.v.Leader, Nodes: maps.Clone(p.v.Nodes)}
	lost.Nodes[owner] = NodeView{}
	if lost.Leader == owner {
		lost.Leader = InstanceID{}
	}
	a, ok := assignOf(Place(p.s, lost), g.Name)
	then := "nobody can take it"
	switch {
	case ok && g.placement() == PlacementLeader && lost.Leader.IsZero():
		then = "it goes to the node that leads then, or to " + nameOf(p.s, a.Owner)
	case ok:
		then = "it goes to " + nameOf(p.s, a.Owner)
	}
	return fmt.Sprintf("if %s is lost, %s", nameOf(p.s, owner), then)
}

// ofPolicy says when the group would move although its owner is well.
func (p *plan) ofPolicy(u *unit, g *Group) []string {
	why := ""
	switch {
	case g.placement() == PlacementLeader:
		why = "placement leader: who has it keeps it, also when another node comes to lead"
	case !g.Preempt.Yes:
		why = "preempt is off: who has it keeps it while well"
	case u.byHand:
		why = "it was moved there by hand: preempt leaves it there until it must leave or is moved again"
	case g.placement() == PlacementPriority:
		why = fmt.Sprintf("preempt: it goes to a node of higher score that has been fit for %s", g.Preempt.Delay)
	default:
		why = fmt.Sprintf("preempt: it goes to a node that has been fit for %s and carries less, if the difference between the two shrinks by more than the group's weight", g.Preempt.Delay)
	}
	if slices.ContainsFunc(g.Checks, func(c string) bool { return p.weight[c] != 0 }) ||
		slices.ContainsFunc(g.TrackInterfaces, func(t Track) bool { return t.Weight != 0 }) {
		return []string{why, "if a check or device with a weight brings its owner down and another node is better, it goes there, whatever preempt says"}
	}
	return []string{why}
}

// company names the groups on the same node from which the unit has to be apart, after the moves that are about to be made.
func (p *plan) company(u *unit, plan []Assign) (out []string) {
	for _, i := range u.rival {
		r := &p.units[i]
		if u.at == nowhere || r.at != u.at {
			continue
		}
		then := "and no other node is free to take either"
		if a, ok := assignOf(plan, p.policy(r).Name); ok {
			then = "which goes to " + cmp.Or(nameOf(p.s, a.Owner), "nobody") + " now"
		}
		out = append(out, fmt.Sprintf("it is to be apart from %s, %s", p.list(r), then))
	}
	return out
}

func (p *plan) names(groups []int) (out []string) {
	for _, g := range groups {
		out = append(out, p.groups[g].Name)
	}
	return out
}

func (p *plan) list(u *unit) string { return strings.Join(p.names(u.members), " and ") }

// reasonsWhy has the reasons as sentences.
var reasonsWhy = map[Reason]string{
	ReasonFirst:    "it has no owner",
	ReasonLost:     "no majority hears its owner",
	ReasonNotOpen:  "its owner has not opened it in time",
	ReasonUnfit:    "its owner says that it cannot hold it",
	ReasonShutdown: "its owner is stopping",
	ReasonDocument: "the document gives its owner priority 0",
	ReasonGone:     "its owner is no member of the cluster any more",
	ReasonCheck:    "its owner fails a check, or one has brought its score down",
	ReasonDrain:    "its owner is drained",
	ReasonPreempt:  "that node is better, and preempt is on",
	ReasonApart:    "that keeps it apart from another group",
	ReasonTogether: "the groups that it is together with are there, or go there",
	ReasonRestore:  "that node passes its checks",
	ReasonNoLAN:    "its owner does not reach the LAN of its addresses",
}

func assignOf(all []Assign, group string) (Assign, bool) {
	return slicesx.Find(all, func(a Assign) bool { return a.Group == group })
}

// nameOf returns the node's name, also if the node was removed. It is empty if there is no node.
func nameOf(s *State, id InstanceID) string {
	if _, removed := s.Retired[id]; removed {
		return s.NameOf(id) + " (removed)"
	}
	return s.NameOf(id)
}

// UnknownGroup returns the error for a group that the document does not have. It is an ErrUnknown, and lists the first groups that exist.
func UnknownGroup(d Document, group string) error {
	var names []string
	for _, g := range d.Groups[:min(len(d.Groups), 12)] {
		names = append(names, g.Name)
	}
	has := cmp.Or(strings.Join(names, ", "), "none")
	if more := len(d.Groups) - len(names); more > 0 {
		has += fmt.Sprintf(" and %d more", more)
	}
	return unknown(fmt.Sprintf("there is no group %q; the document has %s", group, has))
}

// An unknown is an ErrUnknown with a text of its own.
type unknown string

// Error returns the text.
func (u unknown) Error() string { return string(u) }

// Is makes it an ErrUnknown.
func (u unknown) Is(target error) bool { return target == ErrUnknown }
