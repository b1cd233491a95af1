package groups

import (
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

// An installState lists the resources that a group has, or may have, installed on this host. All of
// them must be removed before the group is released.
type installState struct {
	// bound lists the addresses with the interfaces on which they were installed, even if a later
	// lookup has chosen other interfaces for them. Addresses that are being added to the group are
	// listed as soon as their installation is requested.
	bound          []vipctl.Address
	routesAndRules []core.RouteOrRule // installed along with the addresses
	// obsoleteRoutesAndRules lists routes and rules that have yet to be removed, because the group
	// no longer needs them or must add them again (see displacedRules).
	obsoleteRoutesAndRules []core.RouteOrRule
	// Sequence number of the last install (core.Ensure) or conflict probe (core.Probe) request for
	// the whole group, used to recognize its result.
	gen       uint64
	inherited bool // the resources were installed by the previous run

	// Resources installed in advance of a takeover, while waiting for the lease.
	prestaged prestageState
	// The Raft log index of the last owner assignment for which this host installed the group's
	// resources ahead of the takeover.
	prestagedEpoch uint64
	joining        joinState // active phase: addresses being added to the group
	leaving        removal   // active phase: addresses being removed from the group
	// The removal of all of the group's resources, after this node has stopped serving it.
	removal removal
}

// markInstalling records that the group's addresses, routes and rules are being installed. It gives
// the request a new generation number, so that results of earlier requests are ignored.
func (g *group) markInstalling(addrs []vipctl.Address) {
	g.installed.gen = g.shared.NextGen()
	g.installed.bound = addrs
	g.installed.routesAndRules = routesAndRulesFor(g.def, g.resolved.addrs)
}

// ensureRequest returns a request to install the given addresses together with the group's routes
// and rules.
func (g *group) ensureRequest(addrs []vipctl.Address, gen uint64) core.Ensure {
	return core.Ensure{
		Group:     g.name,
		Gen:       gen,
		Resources: core.Resources{Addrs: addrs, RoutesAndRules: g.installed.routesAndRules},
		Until:     g.lifecycle.deadline,
		RelayFor:  g.def.KeepFor,
	}
}

// FilterPresent returns those of addrs that are installed for the group, excluding any that are
// still being added or are being removed.
func (g *group) FilterPresent(addrs []vipctl.Address) []vipctl.Address {
	bound := g.installed.bound
	joining := g.installed.joining.addrs
	sameSlice := len(addrs) > 0 && len(addrs) == len(bound) && &addrs[0] == &bound[0]
	if sameSlice && len(joining) == 0 {
		return addrs
	}
	return slicesx.Difference(addrs, slices.Concat(slicesx.Difference(addrs, bound), joining))
}

// routesAndRulesFor returns the group's routes and rules that can be installed along with addrs. A
// route whose source is one of the group's VIPs is omitted until that VIP is installed.
func routesAndRulesFor(def *fsm.Group, addrs []vipctl.Address) []core.RouteOrRule {
	pending := slicesx.Difference(def.Addrs(), core.PlainAddrs(addrs))
	return slices.DeleteFunc(core.RoutesAndRules(def), func(c core.RouteOrRule) bool {
		r, ok := c.(fsm.Route)
		return ok && slices.Contains(pending, r.Source)
	})
}

// syncRoutesAndRules updates the routes and rules of a group that this node is serving, to match
// the group's configuration. It reports whether they have changed, in which case the caller must
// apply them to the host.
func (g *group) syncRoutesAndRules(addrs []vipctl.Address) bool {
	want := slices.DeleteFunc(routesAndRulesFor(g.def, addrs), func(c core.RouteOrRule) bool {
		// A route that is already installed reaches its next hop without the new VIP.
		return awaitsSubnet(c, g.def, addrs) && !slices.Contains(g.installed.routesAndRules, c)
	})
	if slices.Equal(g.installed.routesAndRules, want) {
		return false
	}
	// Routes and rules that are no longer wanted are removed by the next call to refresh.
	obsolete := g.excludeUsedByOthers(slicesx.Difference(g.installed.routesAndRules, want))
	obsolete = slices.Concat(g.installed.obsoleteRoutesAndRules, obsolete)
	g.installed.obsoleteRoutesAndRules = slices.Concat(slicesx.Difference(obsolete, want),
		displacedRules(g.installed.routesAndRules, want))
	g.installed.routesAndRules = want
	return true
}

// awaitsSubnet reports whether c is a route whose next hop is in the subnet of a VIP of the group,
// but not in that of one among the installed addrs.
func awaitsSubnet(c core.RouteOrRule, def *fsm.Group, addrs []vipctl.Address) bool {
	r, ok := c.(fsm.Route)
	if !ok || r.OnLink {
		return false
	}
	return slices.ContainsFunc(def.Addresses, func(p netip.Prefix) bool { return p.Contains(r.Via) }) &&
		!slices.ContainsFunc(addrs, func(a vipctl.Address) bool { return a.Prefix.Contains(r.Via) })
}

// displacedRules returns the installed rules that stay, but must be removed and added again to get
// the position that a new owner would give them. The kernel places a rule without a priority before
// the existing ones, and any other rule after those with the same priority, so the result depends
// on the rules that were added earlier.
func displacedRules(installed, want []core.RouteOrRule) (displaced []core.RouteOrRule) {
	have, rules := core.FilterByType[fsm.Rule](installed), core.FilterByType[fsm.Rule](want)
	unchanged := 0
	for unchanged < min(len(have), len(rules)) && have[unchanged] == rules[unchanged] {
		unchanged++
	}
	earlier := map[uint32]bool{} // the priorities of the rules since the first change
	for _, r := range rules[unchanged:] {
		dependsOnOrder := r.Priority == 0 || earlier[0] || earlier[r.Priority]
		if dependsOnOrder && slices.Contains(have, r) {
			displaced = append(displaced, r)
		}
		earlier[r.Priority] = true
	}
	return displaced
}

// excludeUsedByOthers returns items without the routes and rules that are now used by another group
// which this host serves or has installed in advance. A configuration change can move them from one
// group to another.
func (g *group) excludeUsedByOthers(items []core.RouteOrRule) []core.RouteOrRule {
	if len(items) == 0 {
		return nil
	}
	for _, o := range g.groups.table.byName {
		if o != g && (o.lifecycle.isOpen() || o.installed.prestaged.gen != 0) {
			items = slicesx.Difference(items, core.RoutesAndRules(o.def))
		}
	}
	return items
}
