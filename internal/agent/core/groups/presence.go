package groups

import (
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

// A resolution says where the addresses of a group belong on this host.
type linkResolution struct {
	addrs []vipctl.Address // the addresses on their devices, by the last answer of the host
	known bool             // the answer was for the present document, and each address has a device
	// fresh is true if the document has changed and the answer is still to come. Then a missing device says nothing against this
	// host.
	pending bool
	gen     uint64 // the number of the last Resolve; older answers do not count
	err     string // for people, why there is no device, or why a start would find none
	// free is true if no other host has the addresses: a node of the cluster was seen to hold them, or the LAN was asked. Then a
	// takeover need not ask it.
	conflictFree bool
}

// A presence is what a group has on this host, or may have. All of it must be removed before the group is gone.
type installState struct {
	// bound has the addresses and the devices on which they were put, even if the devices have changed since then. Those of
	// joining are among them as soon as they are on their way.
	bound          []vipctl.Address
	routesAndRules []core.RouteOrRule // what was put there too
	// dropped has what went with the addresses, and is still to be removed.
	obsoleteRoutesAndRules []core.RouteOrRule
	gen                    uint64 // the number of the last Have or Probe of the whole group; older answers do not count
	inherited              bool   // an earlier process has put it there

	prestaged      prestageState // while the group waits
	prestagedEpoch uint64        // the last epoch in which the group was put on the host early
	joining        joinState     // while it is active
	leaving        removal       // while it is active: the addresses that have left it
	removal        removal       // while it is closing: everything
}

// put notes that the whole group is being put on the host.
func (g *group) markInstalling(addrs []vipctl.Address) {
	g.gen, g.bound, g.routesAndRules = g.NextGen(), addrs, routesAndRulesFor(g.def, g.resolved.addrs)
}

// having returns the order to have these addresses on the host, with the routes and rules of the group.
func (g *groupView) ensureRequest(addrs []vipctl.Address, gen uint64) core.Ensure {
	return core.Ensure{Group: g.name, Gen: gen, Resources: core.Resources{Addrs: addrs, RoutesAndRules: g.routesAndRules}, Until: g.deadline, RelayFor: g.def.KeepFor}
}

// Here returns those of the addresses that the group has on this host, and that stay there.
func (p *installState) FilterPresent(addrs []vipctl.Address) []vipctl.Address {
	if len(p.joining.addrs) == 0 && len(addrs) > 0 && len(addrs) == len(p.bound) && &addrs[0] == &p.bound[0] {
		return addrs
	}
	return slicesx.Difference(addrs, slices.Concat(slicesx.Difference(addrs, p.bound), p.joining.addrs))
}

// along returns the routes and rules that go with these addresses of a group. A route whose source is an address of the group can
// only be put in when that address is there.
func routesAndRulesFor(def *fsm.Group, addrs []vipctl.Address) []core.RouteOrRule {
	pending := slicesx.Difference(def.Addrs(), core.PlainAddrs(addrs))
	return slices.DeleteFunc(core.RoutesAndRules(def), func(c core.RouteOrRule) bool {
		r, ok := c.(fsm.Route)
		return ok && slices.Contains(pending, r.Source)
	})
}

// accompany gives an open group the routes and rules of the document. It reports whether the host has to hear of that.
func (g *group) syncRoutesAndRules(addrs []vipctl.Address) bool {
	want := routesAndRulesFor(g.def, addrs)
	if slices.Equal(g.routesAndRules, want) {
		return false
	}
	obsolete := g.excludeUsedByOthers(slicesx.Difference(g.routesAndRules, want)) // the next refresh removes it
	g.obsoleteRoutesAndRules, g.routesAndRules = slicesx.Difference(slices.Concat(g.obsoleteRoutesAndRules, obsolete), want), want
	return true
}

// unclaimed leaves out the routes and rules that another group here has by now, because they may pass from one group to another.
func (g *groupView) excludeUsedByOthers(items []core.RouteOrRule) []core.RouteOrRule {
	if len(items) == 0 {
		return nil
	}
	for _, o := range g.groups.byName {
		if &o.groupView != g && (o.isOpen() || o.prestaged.gen != 0) {
			items = slicesx.Difference(items, core.RoutesAndRules(o.def))
		}
	}
	return items
}
