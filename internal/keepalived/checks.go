package keepalived

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// This file merges the trackers of all nodes into the health checks of the output. Each node keeps its
// own script, settings and weight. Nodes with the same settings share one health check, which selects
// the command by node if necessary, and passes on the other nodes.

// An importedCheck is a health check of the output.
type importedCheck struct {
	fsm.Check
	stmt *statement // the definition of the tracker on the first node that has it
}

// checkSettings holds the settings that a health check cannot select by node.
type checkSettings struct {
	weight, rise, fall int
	interval, timeout  time.Duration
	user               string
}

func (u trackerUse) settings() checkSettings {
	c := u.check
	return checkSettings{u.weight, c.Rise, c.Fall, c.Interval, c.Timeout, cmp.Or(u.user, "root")}
}

// healthCheck returns the unnamed health check for u alone.
func (u trackerUse) healthCheck() fsm.Check {
	c := u.check
	c.Weight = u.weight
	return c
}

// addChecks adds the health checks for one tracker to g. uses has the references of all nodes to it.
func (t *translation) addChecks(g *group, uses []trackerUse) {
	if len(t.errs) > 0 {
		return // a limit was exceeded
	}
	variants := slicesx.GroupBy(uses, trackerUse.settings)
	differs := func(variant []trackerUse) bool { return !t.isSameOnAllNodes(g, variant) }
	if first := uses[0]; first.argv == nil && slices.ContainsFunc(variants, differs) {
		t.dropsSetting = true
		t.report(first.stmt, Decision, "the nodes differ in whether or how %s tracks this, but only a script can "+
			"differ between nodes; the settings of %s are imported for all; keep them, or use a command health check "+
			"that selects by QUORATE_NODE", g.origin.name, first.node.name)
		t.addCheck(g, first, first.healthCheck())
		return
	}
	for _, variant := range variants {
		c := variant[0].healthCheck()
		if differs(variant) {
			c = t.checkByNode(variant)
			t.reportForeignUser(g, variant[0], uses)
		}
		t.addCheck(g, variant[0], c)
	}
}

// isSameOnAllNodes reports whether every node of g runs the same test in uses, which have equal settings.
func (t *translation) isSameOnAllNodes(g *group, uses []trackerUse) bool {
	return len(uses) == len(t.ownersOf(g)) && !slices.ContainsFunc(uses[1:], func(u trackerUse) bool {
		a, b := u.check, uses[0].check
		sameCommand := a.Command == nil || slices.Equal(u.argv, uses[0].argv)
		return !sameCommand || a.TCP != b.TCP || a.Process != b.Process
	})
}

// checkByNode returns a health check that runs each node's own script in uses, which have equal settings.
// It passes on the other nodes, for which offsetWeights compensates.
func (t *translation) checkByNode(uses []trackerUse) fsm.Check {
	first := uses[0]
	commands := map[*node][]string{}
	for _, u := range uses {
		commands[u.node] = u.argv
	}
	c := first.healthCheck()
	c.TCP = ""
	c.Process = ""
	c.Command = &fsm.CommandCheck{Argv: t.selectByNode(first.stmt, commands), User: first.user, KeepChildren: true}
	return c
}

// reportForeignUser reports a node that has to start the health check for u as a user whom its own file
// does not name. uses has the references of all nodes to the tracker.
func (t *translation) reportForeignUser(g *group, u trackerUse, uses []trackerUse) {
	for _, n := range t.ownersOf(g) {
		hasUser := slices.ContainsFunc(uses, func(o trackerUse) bool { return o.node == n && o.user == u.user })
		if !hasUser && u.settings().user != "root" {
			t.report(u.stmt, Decision, "its health check starts as user %s on %s too, and fails there unless that "+
				"user exists; create the user, or use the same one on all nodes", u.user, n.name)
		}
	}
}

// addCheck adds the unnamed health check c, which derives from u, to g. Groups share equal health checks.
func (t *translation) addCheck(g *group, u trackerUse, c fsm.Check) {
	key := trackRef{trackerKey: u.trackerKey, weight: u.weight}
	same, exists := slicesx.Find(t.checksByRef[key], func(o importedCheck) bool {
		o.Name = ""
		return reflect.DeepEqual(o.Check, c)
	})
	if !exists {
		t.reserveCopy(u.stmt, u.size())
		c.Name = t.checkNames.allocate(u.name, "check")
		same = importedCheck{c, u.stmt}
		t.checksByRef[key] = append(t.checksByRef[key], same)
		t.checks = append(t.checks, same)
	}
	g.Checks = append(g.Checks, same.Name)
	if c.Weight == 0 {
		g.unweightedChecks = append(g.unweightedChecks, same.Name)
		t.releaseWhenAllFail(g)
	}
}
