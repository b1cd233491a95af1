package keepalived

import (
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// maxSharedFaults limits the health checks and interfaces that are copied to each member of a sync group.
// A gateway can have hundreds of members, each on its own VLAN.
const maxSharedFaults = 16

// shareFaults makes each member of a sync group track the interfaces and the unweighted health checks of
// all members. keepalived puts the whole sync group into the state FAULT if one member fails, whereas the
// key together only moves the other groups, and leaves them up if no node is healthy.
func (t *translation) shareFaults(s *syncGroup, members []*group) {
	var all []*group
	for _, g := range members {
		all = append(append(all, g), g.companions...)
	}
	checks, interfaces := faultSources(all)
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

func (t *translation) reportUnsharedFaults(s *syncGroup, what string) {
	t.report(s.stmt, Changed, "if %s of one member fails, the other members move with it, but run their backup hook "+
		"instead of the fault hook, and stay up if no node is healthy", what)
}

// faultSources returns the health checks and the interfaces whose failure is a fault of one of the groups.
// An empty name stands for an interface that each node selects by subnet.
func faultSources(groups []*group) (checks, interfaces []string) {
	for _, g := range groups {
		checks = append(checks, g.unweightedChecks...)
		interfaces = append(interfaces, g.ownInterfaces()...)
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

// addFaultSources makes g track the health checks and interfaces without a weight. It copies the lists of
// g, which its companions share.
func (t *translation) addFaultSources(g *group, checks, interfaces []string) {
	if len(checks)+len(interfaces) == 0 {
		return
	}
	g.Checks = dedupe(slices.Concat(g.Checks, checks))
	g.TrackInterfaces = slices.DeleteFunc(slices.Clone(g.TrackInterfaces), func(track fsm.TrackedInterface) bool {
		return slices.Contains(interfaces, track.Interface)
	})
	for _, name := range interfaces {
		g.TrackInterfaces = append(g.TrackInterfaces, fsm.TrackedInterface{Interface: name})
	}
	t.releaseWhenAllFail(g)
}
