// Package checktrial predicts whether a change of the cluster configuration would take down a group
// that is up, because its health checks or tracked interfaces would fail wherever it could run.
//
// NewPlan says what to find out on which node. The caller collects the results, and Plan.Judge
// evaluates them. Only a failure that was observed counts: a missing result is a pass.
package checktrial

import (
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A Query asks a node for one result. At most one of Run, Configured and Interface is set. Queries
// are sent to other nodes, which may run another release.
type Query struct {
	// Run is a health check to run once, because the node does not run it in this form yet.
	Run *fsm.Check `json:"run,omitempty"`
	// Configured names a health check whose current result will remain valid. Nothing is run for it.
	Configured string `json:"configured,omitempty"`
	Interface  string `json:"interface,omitempty"` // a tracked interface
	// Groups is the value of QUORATE_GROUP for a command in Run.
	Groups string `json:"groups,omitempty"`
	// Replaces names the commands that the change removes from the group, for a command in Run. One of them
	// may be the same script under another name.
	Replaces []string `json:"replaces,omitempty"`
	// ServiceOf names the group of an owner-only health check. The query has no result while the
	// service of that group is starting.
	ServiceOf string `json:"service_of,omitempty"`
}

// A Result answers a Query. The zero value means that there is no result.
type Result struct {
	Known   bool   `json:"known,omitempty"`
	Failure string `json:"failure,omitempty"` // empty for a pass; may quote a program's output
	// Target is the address to which a failed health check could not connect, if that is known.
	Target netip.Addr `json:"target,omitzero"`
}

// A Node is a member, and the results that are needed from it.
type Node struct {
	Name, Instance string
	Queries        []Query

	index map[string]int // the position in Queries, by condition.subject
}

// A Plan has the queries for one change of the configuration.
type Plan struct {
	Nodes []*Node // empty if the change puts no group at risk

	groups   []group
	networks networks
}

// A group is a group that is up, and that the change puts at risk.
type group struct {
	name       string
	releases   bool    // when_all_fail is release after the change
	nodes      []*Node // the owner, followed by the standbys that could take over
	conditions []condition
}

// A condition is a health check or tracked interface without a weight, which a node must pass to be
// eligible for a group.
type condition struct {
	subject string     // such as "check nginx"
	check   *fsm.Check // nil for an interface, and for the state of a health check before the change
	query   Query
	// isNew is true if the change is to blame for a failure: the condition is new to the group, is
	// harder to pass than before, or could not take the group down before.
	isNew  bool
	advice string // follows the reason of a failure; usually empty
}

func (c condition) isOwnerOnly() bool { return c.check != nil && c.check.OwnerOnly }

// NewPlan returns the plan for the change from before to after. st is the status of the cluster
// before the change, as any node sees it.
//
// Hooks play no part. They run only when a group changes state, so a hook that the change adds does
// not start a service in time for a new health check.
func NewPlan(before, after *fsm.Document, st nodestatus.Status) *Plan {
	old, next := newIndex(before), newIndex(after)
	owners := ownersOfGroupsUp(st)
	nodes := map[string]*Node{}
	for _, m := range st.Members {
		nodes[m.Name] = &Node{Name: m.Name, Instance: m.Instance, index: map[string]int{}}
	}
	p := &Plan{}
	for i := range after.Groups {
		def := &after.Groups[i]
		owner := nodes[owners[def.Name]]
		if owner == nil || old.groups[def.Name] == nil {
			continue
		}
		g := group{name: def.Name, releases: releases(def), conditions: conditionsOf(def, old, next)}
		if !slices.ContainsFunc(g.conditions, func(c condition) bool { return c.isNew }) {
			continue
		}
		g.nodes = []*Node{owner}
		for _, m := range st.Members {
			if m.Name != owner.Name && couldTakeOver(m, def) {
				g.nodes = append(g.nodes, nodes[m.Name])
			}
		}
		g.addQueries()
		p.groups = append(p.groups, g)
	}
	for _, m := range st.Members {
		if n := nodes[m.Name]; len(n.Queries) > 0 {
			p.Nodes = append(p.Nodes, n)
		}
	}
	if len(p.groups) > 0 {
		p.networks = compareNetworks(before, after, st.Members, owners)
	}
	return p
}

// ownersOfGroupsUp returns the owner of each group that is up, or is down only for a move.
func ownersOfGroupsUp(st nodestatus.Status) map[string]string {
	owners := map[string]string{}
	for i := range st.VIPs {
		if v := &st.VIPs[i]; v.Owner != "" && (v.Open || v.PresumedOpen || v.Moving) {
			owners[v.Name] = v.Owner
		}
	}
	return owners
}

// couldTakeOver reports whether a standby could be given the group if it passed the health checks.
// The owner needs no such test: it keeps a group that no other node can take, even if it is drained.
func couldTakeOver(m nodestatus.MemberStatus, g *fsm.Group) bool {
	isRunning := m.Alive || m.Indirect
	return isRunning && m.Role == fsm.Member.String() && !m.Drained && !g.Excludes(m.Name)
}

func releases(g *fsm.Group) bool { return g.WhenAllFail == fsm.AllFailRelease }

// addQueries adds the group's conditions to the queries of its nodes, unless another group has.
func (g *group) addQueries() {
	for i, n := range g.nodes {
		for _, c := range g.conditions {
			_, isAsked := n.index[c.subject]
			if isAsked || c.isOwnerOnly() && i > 0 {
				continue
			}
			n.index[c.subject] = len(n.Queries)
			n.Queries = append(n.Queries, c.query)
		}
	}
}

// An index has the groups and health checks of a configuration by name.
type index struct {
	groups map[string]*fsm.Group
	checks map[string]*fsm.Check
	users  map[string]string // by health check, the space-separated names of the groups that list it
}

func newIndex(doc *fsm.Document) index {
	x := index{groups: map[string]*fsm.Group{}, checks: map[string]*fsm.Check{}, users: map[string]string{}}
	users := map[string][]string{}
	for i := range doc.Groups {
		g := &doc.Groups[i]
		x.groups[g.Name] = g
		for _, name := range g.Checks {
			users[name] = append(users[name], g.Name)
		}
	}
	for i := range doc.Checks {
		c := &doc.Checks[i]
		x.checks[c.Name] = c
		if c.Command != nil || c.OwnerOnly { // the results of the others do not depend on the groups
			x.users[c.Name] = strings.Join(users[c.Name], " ")
		}
	}
	return x
}

// conditionsOf returns the conditions of g, a group that both configurations have. With
// when_all_fail: keep, only an owner-only health check can disturb a group by failing everywhere.
func conditionsOf(g *fsm.Group, old, next index) (all []condition) {
	was := old.groups[g.Name]
	startsReleasing := releases(g) && !releases(was)
	for _, name := range g.Checks {
		check := next.checks[name]
		if check == nil || check.Weight != 0 || !releases(g) && !check.OwnerOnly {
			continue
		}
		previous := old.checks[name]
		wasRequired := isUnchanged(name, old, next) && previous.Weight == 0 && slices.Contains(was.Checks, name)
		c := condition{
			subject: "check " + name,
			check:   check,
			query:   Query{Run: check, Groups: next.users[name]},
			isNew:   startsReleasing || !wasRequired || check.Timeout < previous.Timeout,
		}
		if !needsTrial(name, old, next) {
			c.query = Query{Configured: name}
		} else if check.Command != nil && previous == nil {
			c.query.Replaces = removedCommands(was, old, next)
		}
		if check.OwnerOnly {
			c.query.ServiceOf = g.Name
		}
		all = append(all, c)
		if startsReleasing && c.query.Run != nil && previous != nil && !check.OwnerOnly {
			// A changed health check keeps its state, so one that fails now must first pass rise times.
			all = append(all, condition{
				subject: "the current check " + name,
				query:   Query{Configured: name},
				isNew:   true,
				advice:  "repair the check first, and set when_all_fail in a second change",
			})
		}
	}
	for _, t := range g.TrackInterfaces {
		if t.Weight == 0 && releases(g) {
			all = append(all, condition{
				subject: "interface " + t.Interface,
				query:   Query{Interface: t.Interface},
				isNew:   startsReleasing || !slices.Contains(was.TrackInterfaces, t),
			})
		}
	}
	return all
}

// ChangedCommands returns the names of the health checks whose commands a plan for the change may run, whatever the
// status of the cluster.
func ChangedCommands(before, after *fsm.Document) (names []string) {
	old, next := newIndex(before), newIndex(after)
	for _, c := range after.Checks {
		if c.Command != nil && needsTrial(c.Name, old, next) {
			names = append(names, c.Name)
		}
	}
	return names
}

// needsTrial reports whether the current result of a health check in next, if any, is invalid after the change.
func needsTrial(name string, old, next index) bool {
	return !isUnchanged(name, old, next) || next.checks[name].Timeout != old.checks[name].Timeout
}

// isUnchanged reports whether a health check in next tests the same service in the same way as in old.
func isUnchanged(name string, old, next index) bool {
	previous, check := old.checks[name], next.checks[name]
	hasOtherService := check.OwnerOnly && old.users[name] != next.users[name]
	return previous != nil && testsTheSame(*previous, *check) && !hasOtherService
}

// removedCommands returns the health checks of g that run a command, and that the change removes.
func removedCommands(g *fsm.Group, old, next index) []string {
	return slicesx.Filter(g.Checks, func(name string) bool {
		return next.checks[name] == nil && old.checks[name] != nil && old.checks[name].Command != nil
	})
}

// testsTheSame reports whether two health checks test the same thing on the same nodes. It lists
// the fields to ignore, so that a field that is added to fsm.Check counts as a difference.
func testsTheSame(a, b fsm.Check) bool {
	b.Part = a.Part
	b.Interval = a.Interval
	b.Timeout = a.Timeout
	b.Rise = a.Rise
	b.Fall = a.Fall
	b.Weight = a.Weight
	b.SelectsRole = a.SelectsRole
	b.StartPeriod = a.StartPeriod
	return reflect.DeepEqual(a, b)
}
