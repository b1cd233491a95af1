package keepalived

import (
	"cmp"
	"io/fs"
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/installed"
)

// This file reports where the imported configuration, although translated faithfully, will not
// behave as it did under keepalived.

// reviewScripts reports health checks and hooks that depend on keepalived or that cannot fail.
// Scripts that exist in fsys are read too.
func (t *translation) reviewScripts(fsys fs.FS, doc fsm.Document) {
	origins := t.scriptOrigins()
	host := installed.Host{Root: fsys, KeepsKeepalived: t.hasLoadBalancer()}
	for _, p := range host.Review(doc) {
		t.report(origins.find(p.Path), Decision, joinHint(p.Text, p.Hint))
	}
}

// An originIndex holds the statement from which each health check and each group's hooks were
// imported, by the first two elements of their key path.
type originIndex map[string]*statement

func (t *translation) scriptOrigins() originIndex {
	origins := originIndex{}
	for _, c := range t.checks {
		origins["checks."+c.Name] = c.stmt
	}
	for _, g := range t.groups {
		in := g.origin.firstWith((*instance).hasHooks)
		origins["vips."+g.Name] = cmp.Or(in.byKeyword["notify"], in.stmt)
	}
	return origins
}

// find returns the origin of a key such as vips.web.hooks.active.
func (o originIndex) find(keyPath string) *statement {
	path := strings.SplitN(keyPath, ".", 3)
	return o[path[0]+"."+path[1]]
}

// reviewWeights reports weights that cannot move a group, and those that could not under keepalived
// but now can.
func (t *translation) reviewWeights(doc fsm.Document) {
	problems := map[string]config.Problem{}
	for _, p := range config.IneffectiveWeights(doc, t.Election, len(t.nodes)) {
		problems[p.Path] = p
	}
	weighted := weightedChecks(doc)
	for _, g := range t.groups {
		if p, ok := problems["vips."+g.Name]; ok {
			t.report(g.origin.first().stmt, Trap, joinHint(p.Text, p.Hint))
		} else if g.hasWeights(weighted) && !g.Preempt.Yes {
			t.report(g.origin.first().stmt, Changed, "keepalived's weights do not move a VIP under nopreempt, but in "+
				"quorate a failing weighted health check or interface does")
		}
	}
}

// reviewPrefixes offers the routes that keepalived's VIPs provided on this host, and quorate's do not. The
// import does not write them, because the other hosts may not need them.
func (t *translation) reviewPrefixes(doc fsm.Document) {
	byName := t.groupsByName()
	for _, w := range config.WiderPrefixes(doc, t.Links) {
		t.report(byName[w.Group].origin.first().stmt, Decision, joinHint(w.Text, w.Hint))
	}
}

// weightedChecks returns the set of the names of the health checks that have a weight.
func weightedChecks(doc fsm.Document) map[string]bool {
	weighted := map[string]bool{}
	for _, c := range doc.Checks {
		weighted[c.Name] = c.Weight != 0
	}
	return weighted
}

// hasWeights reports whether g tracks one of the weighted health checks, or an interface with a
// weight.
func (g *group) hasWeights(weighted map[string]bool) bool {
	return slices.ContainsFunc(g.Checks, func(name string) bool { return weighted[name] }) ||
		slices.ContainsFunc(g.TrackInterfaces, func(track fsm.TrackedInterface) bool { return track.Weight != 0 })
}
