package keepalived

import (
	"maps"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// This file adds the tracking that keepalived does without being told to.

// maxSharedFaults limits the health checks and interfaces that are copied to each member of a sync group.
// A gateway can have hundreds of members, each on its own VLAN.
const maxSharedFaults = 16

// shareFaults makes each member of a sync group track the interfaces and the unweighted health checks of
// all members. keepalived puts the whole sync group into the state FAULT if one member fails, whereas the
// key together only moves the other groups, and leaves them up if no node is healthy.
func (t *translation) shareFaults(s *statement, members []*group) {
	var all []*group
	for _, g := range members {
		all = append(append(all, g), g.companions...)
	}
	checks, interfaces := faultSources(members)
	hasOtherOwners := slices.ContainsFunc(members, func(g *group) bool {
		return !slices.Equal(t.ownersOf(g), t.ownersOf(members[0]))
	})
	if hasOtherOwners || len(checks) > maxSharedFaults {
		t.reportUnsharedFaults(s, "a script or interface")
		return
	}
	if slices.Contains(interfaces, "") || len(interfaces) > maxSharedFaults {
		t.reportUnsharedFaults(s, "an interface")
		interfaces = nil
	}
	for _, g := range all {
		t.addFaultSources(g, checks, slicesx.Difference(interfaces, g.ownInterfaces()))
	}
}

// shareFaultsWithCompanions is like shareFaults, for the groups into which one instance was split.
func (t *translation) shareFaultsWithCompanions(g *group) {
	own := slicesx.Set(g.ownInterfaces())
	isElsewhere := func(c *group) bool { return !maps.Equal(slicesx.Set(c.ownInterfaces()), own) }
	if slices.ContainsFunc(g.companions, isElsewhere) {
		t.shareFaults(g.origin.first().stmt, []*group{g})
	}
}

func (t *translation) reportUnsharedFaults(s *statement, what string) {
	t.report(s, Changed, "imported as several groups; if %s of one fails, the others move with it, but run their "+
		"backup hook instead of the fault hook, and stay up if no node is healthy", what)
}

// faultSources returns the health checks and the interfaces whose failure is a fault of one of the groups
// or their companions. An empty name stands for an interface that each node selects by subnet.
func faultSources(groups []*group) (checks, interfaces []string) {
	for _, g := range groups {
		checks = append(checks, g.unweightedChecks...)
		own := g.ownInterfaces()
		for _, c := range g.companions {
			own = append(own, c.ownInterfaces()...)
		}
		interfaces = append(interfaces, slicesx.Difference(own, g.origin.untrackedInterfaces())...)
		for _, track := range g.TrackInterfaces {
			if track.Weight == 0 {
				interfaces = append(interfaces, track.Interface)
			}
		}
	}
	return dedupe(checks), dedupe(interfaces)
}

// ownInterfaces returns the interfaces of the group's VIPs and adverts, which need no tracking.
func (g *group) ownInterfaces() []string {
	names := slicesx.Map(g.Addrs(), g.InterfaceOf)
	if g.VRRP.Interface != "" {
		names = append(names, g.VRRP.Interface)
	}
	return names
}

// untrackedInterfaces returns the interfaces whose carrier keepalived was told to ignore.
func (m *mergedInstance) untrackedInterfaces() (names []string) {
	for _, in := range m.instances {
		if in.stmt.contains("dont_track_primary") {
			names = append(names, in.iface)
		}
		for _, v := range slices.Concat(in.vips, in.excluded) {
			if v.spec.Interface != "" && slices.Contains(v.stmt.words, "no_track") {
				names = append(names, v.spec.Interface)
			}
		}
	}
	return names
}

// addFaultSources makes g track the health checks and interfaces without a weight. It copies g.Checks,
// which the companions of g share.
func (t *translation) addFaultSources(g *group, checks, interfaces []string) {
	if len(checks)+len(interfaces) == 0 {
		return
	}
	g.Checks = dedupe(slices.Concat(g.Checks, checks))
	isAdded := slicesx.Set(interfaces)
	g.TrackInterfaces = slices.DeleteFunc(g.TrackInterfaces, func(track fsm.TrackedInterface) bool {
		return isAdded[track.Interface]
	})
	for _, name := range interfaces {
		g.TrackInterfaces = append(g.TrackInterfaces, fsm.TrackedInterface{Interface: name})
	}
	t.releaseWhenAllFail(g)
}

// trackRouteInterfaces makes g track the interfaces that its routes and rules name, as keepalived does
// unless the entry has no_track.
func (t *translation) trackRouteInterfaces(g *group) {
	in := g.origin.first()
	var names []string
	add := func(name string, entry *statement) {
		isOther := name != "" && name != in.iface
		if isOther && name != "lo" && !slices.Contains(entry.words, "no_track") {
			names = append(names, name)
		}
	}
	for _, r := range g.routes {
		add(r.item.Interface, r.stmt)
	}
	for _, r := range g.rules {
		add(r.item.Interface, r.stmt)
	}
	t.addFaultSources(g, nil, slicesx.Difference(dedupe(names), g.ownInterfaces()))
}
