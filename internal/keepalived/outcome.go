package keepalived

import (
	"cmp"
	"fmt"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
)

// A finding that says what was imported must come from the finished group, because later steps merge
// groups and change their settings. This file makes those findings.

// An outcome is an instance that is in the output, with the group that was created for it.
type outcome struct {
	mergedInstance // a copy, which joinGroups does not extend
	group          *group
}

// reportOutcomes must run after the last change to the groups.
func (t *translation) reportOutcomes() {
	for _, o := range t.outcomes {
		m, g := &o.mergedInstance, o.group.current()
		t.reportInterface(m, g)
		t.reportPreempt(m, g)
		t.reportPriorities(m, g)
		t.reportDifferences(m, g)
		for _, in := range m.instances {
			in.reportRouteLinks(g)
		}
	}
}

// reportInterface reports an instance whose interface has different names on the nodes.
func (t *translation) reportInterface(m *mergedInstance, g *group) {
	f := m.first()
	in, differs := m.findOtherInterface()
	if !differs {
		return
	}
	text := fmt.Sprintf("interface is %s here, but %s on %s: ", in.iface, f.iface, f.node.name)
	switch {
	case f.hasLinkLocalVIP():
		t.report(in.stmt, Decision, text+"a link-local address needs the same interface name on all nodes; rename the "+
			"interface on one node (systemd.link); "+cmp.Or(g.AdvertInterface(), "neither")+" is imported")
	case g.Interface == "":
		t.report(in.stmt, Changed, text+"the key is omitted, so each node selects the interface by subnet")
	default:
		t.report(in.stmt, Changed, text+"neither is imported; the group has interface: "+g.Interface+", where its VIPs are")
	}
}

// reportPreempt reports the nodes whose preempt or preempt_delay is not in the output.
func (t *translation) reportPreempt(m *mergedInstance, g *group) {
	written := config.FormatPreempt(g.Preempt)
	best := m.preferred()
	for _, in := range m.instances {
		isKept := in.preempt == g.configuredPreempt
		own := config.FormatPreempt(in.preempt)
		switch chosen := config.FormatPreempt(g.configuredPreempt); {
		case isKept:
		case best.preempt == g.configuredPreempt:
			t.report(in.stmt, Decision, "preempt is %s here, but %s on %s, the node with the highest priority, and "+
				"quorate has one setting per group; imported as `preempt: %s`; change it if you want the other",
				own, chosen, best.node.name, written)
		default:
			t.report(in.stmt, Decision, "preempt is %s here, but %s for a group that moves together with this one; "+
				"imported as `preempt: %s` for both; change both if you want the other", own, chosen, written)
		}
		if !isKept || !in.isMaster() {
			continue
		}
		if in.preempt.Yes {
			in.report(in.byKeyword["preempt_delay"], Trap, "keepalived ignores it with state MASTER, but quorate applies it")
		} else {
			in.report(in.byKeyword["preempt"], Decision, "keepalived ignores nopreempt with state MASTER, so this node "+
				"takes the VIP back as soon as it returns; imported as preempt: false, as the file intends; set "+
				"preempt: true to keep keepalived's actual behaviour")
		}
	}
}

// reportRouteLinks reports what has become of the routes that name one of keepalived's own interfaces.
func (in *instance) reportRouteLinks(g *group) {
	if len(in.linkRoutes) == 0 {
		return
	}
	key := func(r fsm.Route) fsm.Route { return fsm.Route{To: r.To, Via: r.Via, Metric: r.Metric} }
	written := map[fsm.Route]fsm.Route{}
	for _, part := range append([]*group{g}, g.companions...) {
		for _, r := range part.Routes {
			written[key(r)] = r
		}
	}
	for _, l := range in.linkRoutes {
		result := l.result
		switch r, ok := written[key(l.item)]; {
		case !ok:
			continue // reported as lost
		case r.Interface == l.item.Interface:
		case r.Interface == "":
			result = "imported without an interface, so the next hop selects one"
		default:
			result = "imported with interface: " + r.Interface
		}
		in.report(l.stmt, Changed, msgLinkGone+"; %s", l.link, result+l.advice)
	}
}
