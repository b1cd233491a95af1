package keepalived

import (
	"maps"
	"reflect"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/keepalived/grammar"
	"github.com/quorate/quorate/internal/lists"
	"github.com/quorate/quorate/internal/words"
)

// A syncGroup is a vrrp_sync_group of one node.
type syncGroup struct {
	name    string
	s       *statement
	members []string
	tracks  []use
	hooks   []notify
}

func (n *node) readSync(s *statement) {
	g := &syncGroup{name: s.arg(0), s: s}
	switch {
	case g.name == "":
		n.refuse(s, "vrrp_sync_group without a name", "write one after it")
		return
	case slices.ContainsFunc(n.groups, func(o *syncGroup) bool { return o.name == g.name }):
		n.say(s, Lost, "a second group of this name, which keepalived ignores too")
		return
	}
	if len(s.words) > 2 {
		n.say(s, Trap, "a name of more than one word: keepalived drops the group, and moves its members one by one; here they move together")
	}
	known := slices.DeleteFunc(slices.Clone(s.block), func(st *statement) bool {
		_, ok := grammar.Sync[st.keyword()]
		bare := !ok && !st.braces && n.named[st.keyword()]
		if bare {
			g.members = append(g.members, st.words...)
			n.say(st, Trap, "a member without group { }: keepalived no longer knows this form, and drops the group; here it is a member, as was meant")
		}
		return bare
	})
	for _, st := range n.look(grammar.Sync, "in vrrp_sync_group "+g.name, known) {
		switch {
		case st.keyword() == "group":
			for _, e := range st.block {
				g.members = append(g.members, e.words...)
			}
		case st.braces:
			g.tracks = append(g.tracks, n.readUses(st)...)
		default:
			g.hooks = append(g.hooks, n.readNotify(st)...)
		}
	}
	g.members = dedupe(g.members)
	n.groups = append(n.groups, g)
}

// sync makes groups move together if their instances are in one sync group of keepalived.
func (t *translation) sync() {
	done := map[string]*syncGroup{} // the first of each name with commands of its own
	for _, n := range t.nodes {
		for _, s := range n.groups {
			all := t.members(n, s)
			if len(all) == 0 {
				t.say(s.s, Lost, "no member that could be written")
				continue
			}
			t.tie(s, all)
			first := done[s.name]
			switch {
			case first == nil && len(s.hooks) > 0: // they run after the commands of the instance
				all[0].run = append(all[0].run, notifier{"GROUP", s.name, s.hooks})
				done[s.name] = s
			case first != nil && commands(s.hooks) != commands(first.hooks):
				t.say(s.s, Lost, "the notify commands are not those in %s, which are written for all nodes", first.s.at)
			}
		}
	}
}

// members returns the groups that were made from the instances of a sync group.
func (t *translation) members(n *node, s *syncGroup) []*group {
	var all []*group
	for _, name := range s.members {
		g, made := lists.Find(t.groups, func(g *group) bool {
			is := func(in *instance) bool { return in.node == n && in.name == name }
			return slices.ContainsFunc(g.from.all, is) && (g.VRRP.ID != 0 || len(g.Together) == 0)
		})
		if made {
			all = append(all, g)
		} else if !n.named[name] {
			t.add(s.s.at, Trap, name, "no vrrp_instance of this name: keepalived leaves it out of the group, and drops a group without members")
		}
	}
	all = dedupe(all)
	for _, g := range all {
		if in := g.from.of(n); slices.ContainsFunc(in.tracks, func(u use) bool { return u.written && u.weight != 0 }) {
			t.say(in.s, Trap, "keepalived ignores the weights of what a member of a sync group tracks; here they count")
		}
	}
	return all
}

// tie makes groups move together. If they can be one group, it joins them. If not, it uses the key together.
func (t *translation) tie(s *syncGroup, all []*group) {
	names := lists.Map(all, func(g *group) string { return g.Name })
	switch {
	case len(all) == 1:
		return
	case joinable(all):
		t.join(s, all[0], all[1])
		t.say(s.s, Changed, "one group, %s: its members have one virtual_router_id, one for each address family", all[0].Name)
		return
	case t.plain():
		t.say(s.s, Lost, "nothing ties %s with election: vrrp, where each elects alone; "+
			"choose: --election raft, or one instance with all addresses in every router", words.List(names))
		return
	}
	first := all[0]
	for _, g := range all[1:] {
		g.Together = dedupe(append(g.Together, first.Name))
		if !maps.Equal(g.Priority, first.Priority) {
			t.say(s.s, Trap, "%s and %s have other priorities, which makes keepalived elect again and again; "+
				"here they stay together, and %s counts", first.Name, g.Name, first.Name)
		}
	}
	t.say(s.s, Decision, "%s: tied by together, and move as one; choose: that, as it is written, or one group with one virtual_router_id, "+
		"also in the outside routers, or without vrrp when none is left", words.List(names))
}

// joinable reports whether the members can be one group. For that there must be two, one for IPv4 and
// one for IPv6, with the same id and the same settings.
func joinable(all []*group) bool {
	if len(all) != 2 || all[0].VRRP.Version != 3 || all[0].from.first().v6() == all[1].from.first().v6() {
		return false
	}
	common := func(g *group) fsm.Group {
		v := g.VRRP
		v.Unicast = nil // each family has its own peers
		return fsm.Group{VRRP: v, Interface: g.Interface, VMAC: g.VMAC, Preempt: g.Preempt, Priority: g.Priority}
	}
	a, b := all[0], all[1]
	return reflect.DeepEqual(common(a), common(b)) && (len(a.VRRP.Unicast) > 0) == (len(b.VRRP.Unicast) > 0)
}

// join joins group b to group a, and gives the result the name of the sync group.
func (t *translation) join(s *syncGroup, a, b *group) {
	a.Addresses = append(a.Addresses, b.Addresses...)
	a.routes, a.rules = append(a.routes, b.routes...), append(a.rules, b.rules...)
	maps.Copy(a.Specs, b.Specs)
	a.VRRP.Unicast = append(a.VRRP.Unicast, b.VRRP.Unicast...)
	a.Checks = dedupe(append(a.Checks, b.Checks...))
	a.TrackInterfaces = dedupe(append(a.TrackInterfaces, b.TrackInterfaces...))
	a.run = append(a.run, b.run...)
	a.from.all = append(slices.Clone(a.from.all), b.from.all...)
	t.groups = slices.DeleteFunc(t.groups, func(g *group) bool { return g == b })
	old := []string{a.Name, b.Name}
	for _, name := range old {
		delete(t.groupNames, name)
	}
	a.Name = t.groupNames.fresh(s.name, "group")
	for _, g := range t.groups {
		for i, name := range g.Together {
			if slices.Contains(old, name) {
				g.Together[i] = a.Name
			}
		}
		g.Together = dedupe(g.Together)
	}
}

// sharing says which groups move as one because they have a link-local address in common.
func (t *translation) sharing() {
	if t.plain() {
		return
	}
	doc := t.document()
	for i := range doc.Groups {
		doc.Groups[i].Together = nil
	}
	names := map[int][]string{}
	for i, head := range doc.Heads() {
		names[head] = append(names[head], doc.Groups[i].Name)
	}
	for _, head := range slices.Sorted(maps.Keys(names)) {
		if len(names[head]) > 1 {
			t.say(t.groups[head].from.first().s, Changed, "%s have a link-local address in common, so they move as one: here one node has such an address on all links", words.List(names[head]))
		}
	}
}

// alike gives all groups that move together the preempt of the first one.
func (t *translation) alike() {
	for i, head := range t.document().Heads() {
		g, one := t.groups[i], t.groups[head]
		if g.Preempt == one.Preempt {
			continue
		}
		if g.VRRP.ID != 0 { // a group that was only split off from another needs no message
			here, there := config.PreemptWord(g.Preempt), config.PreemptWord(one.Preempt)
			t.say(g.from.first().s, Decision, "preempt %s, and %s for %s, with which it moves as one; "+
				"choose: %s for both, as it is written, or the other", here, there, one.Name, there)
		}
		g.Preempt = one.Preempt
	}
}
