package groups

import (
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

// An installation lists the resources that a group has, or may have, installed on this host. All of
// them must be removed before the group is released.
type installation struct {
	*groupEnv
	resolved *linkResolution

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

	// The removal of all of the group's resources, after this node has stopped serving it.
	removal removal
}

// markInstalling records that the group's addresses, routes and rules are being installed.
func (in *installation) markInstalling(addrs []vipctl.Address) {
	in.nextGen()
	in.bound = addrs
	in.routesAndRules = routesAndRulesFor(in.def, in.resolved.addrs)
}

// markInherited is like markInstalling for addresses that the daemon's previous run has installed.
func (in *installation) markInherited(addrs []vipctl.Address) {
	in.markInstalling(addrs)
	in.inherited = true
}

func (in *installation) setBound(addrs []vipctl.Address) { in.bound = addrs }

// nextGen returns the number for a new request, so that results of earlier requests are ignored.
func (in *installation) nextGen() uint64 {
	in.gen = in.shared.NextGen()
	return in.gen
}

// beginRemoval records addrs and all routes and rules as due for removal. The other arguments say
// what happens to the connections; see removal.
func (in *installation) beginRemoval(addrs []vipctl.Address, resetConns bool, keepConnsFor time.Duration) {
	routesAndRules := in.excludeUsedByOthers(slices.Concat(in.routesAndRules, in.obsoleteRoutesAndRules))
	in.removal = removal{
		Resources:    core.Resources{Addrs: addrs, RoutesAndRules: routesAndRules},
		gen:          in.nextGen(),
		resetConns:   resetConns,
		keepConnsFor: keepConnsFor,
		routed:       in.def.UsesBGP(),
	}
	in.bound = addrs
	in.routesAndRules = nil
	in.obsoleteRoutesAndRules = nil
	in.inherited = false
}

// markCleanedUp records that the startup cleanup has just removed all resources of the group.
func (in *installation) markCleanedUp() { in.removal = removal{goneAt: in.shared.Now} }

// forgetObsolete records that obsolete routes and rules have been removed from the host.
func (in *installation) forgetObsolete(removed []core.RouteOrRule) {
	in.obsoleteRoutesAndRules = slicesx.Difference(in.obsoleteRoutesAndRules, removed)
}

// ensureRequest returns a request to install the given addresses together with the group's routes
// and rules.
func (in *installation) ensureRequest(addrs []vipctl.Address, gen uint64) core.Ensure {
	return core.Ensure{
		Group:     in.name,
		Gen:       gen,
		Resources: core.Resources{Addrs: addrs, RoutesAndRules: in.routesAndRules},
		Until:     in.lifecycle.deadline,
		RelayFor:  in.def.KeepFor,
	}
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
func (in *installation) syncRoutesAndRules(addrs []vipctl.Address) bool {
	want := slices.DeleteFunc(routesAndRulesFor(in.def, addrs), func(c core.RouteOrRule) bool {
		// A route that is already installed reaches its next hop without the new VIP.
		return awaitsSubnet(c, in.def, addrs) && !slices.Contains(in.routesAndRules, c)
	})
	if slices.Equal(in.routesAndRules, want) {
		return false
	}
	// Routes and rules that are no longer wanted are removed by the next call to refresh.
	obsolete := in.excludeUsedByOthers(slicesx.Difference(in.routesAndRules, want))
	obsolete = slices.Concat(in.obsoleteRoutesAndRules, obsolete)
	in.obsoleteRoutesAndRules = slices.Concat(slicesx.Difference(obsolete, want),
		displacedRules(in.routesAndRules, want))
	in.routesAndRules = want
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
func (in *installation) excludeUsedByOthers(items []core.RouteOrRule) []core.RouteOrRule {
	if len(items) == 0 {
		return nil
	}
	for _, o := range in.groups.table.byName {
		if &o.installed != in && (o.lifecycle.isOpen() || o.prestage.isStarted()) {
			items = slicesx.Difference(items, core.RoutesAndRules(o.def))
		}
	}
	return items
}

// refresh reinstalls the group's current resources with new address lifetimes, and removes its
// obsolete routes and rules.
func (in *installation) refresh() {
	if in.lifecycle.phase == preparing { // nothing is installed yet
		return
	}
	req := in.ensureRequest(in.bound, in.gen)
	req.Remove.RoutesAndRules = in.obsoleteRoutesAndRules
	in.shared.Emit(req)
}
