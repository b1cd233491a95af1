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

// resolveInterval is the time between two interface lookups for a group whose interface has not
// been found.
const resolveInterval = 5 * time.Second

// onLinkChange handles a change of a network interface. Groups on an interface that is down are
// released immediately, because waiting for the lease to expire would only delay the failover.
func (gs *Groups) onLinkChange(ev core.LinkChanged) {
	inUse := gs.isLinkInUse(ev.Name)
	wasDown, known := gs.ports.IsDown(ev.Name)
	oldMAC := gs.ports.UpdateLink(ev)
	if oldMAC != "" && inUse { // neighbours do not notice a new MAC address on their own
		gs.shared.Log(core.Warn, "interface MAC address changed; announcing its VIPs again",
			"link", ev.Name, "was", oldMAC, "is", ev.MAC)
		gs.reannounce(ev.Name)
	}
	if ev.Deleted && !inUse {
		gs.ports.DeleteLink(ev.Name)
	}
	if known && wasDown == !ev.OK && !gs.isLinkAwaited(ev.Name) {
		return
	}
	if !inUse {
		// A new interface may be one that a group is still missing. Container interfaces can appear
		// and disappear by the hundred, so schedule a single lookup soon rather than one per event.
		gs.nextResolveAt = min(gs.nextResolveAt, gs.shared.Now)
		return
	}
	gs.updateRouters()
	for _, g := range gs.table.all() {
		if !g.resolved.known || g.usesLink(ev.Name) {
			g.resolveLinks()
		}
	}
	gs.OnEligibilityChanged()
}

// isLinkInUse reports whether any group uses the interface.
func (gs *Groups) isLinkInUse(link string) bool {
	for _, g := range gs.table.byName {
		if g.usesLink(link) {
			return true
		}
	}
	return false
}

// usesLink reports whether the group's addresses resolve to the interface, are configured for it,
// or the group tracks it. The configured name may differ from the kernel's name for the interface.
func (g *group) usesLink(link string) bool {
	return slices.ContainsFunc(g.resolved.addrs, func(p vipctl.Address) bool { return p.Link == link }) ||
		g.configuresLink(link) ||
		slices.ContainsFunc(g.def.TrackInterfaces, func(t fsm.TrackedInterface) bool { return t.Interface == link })
}

// configuresLink reports whether the cluster configuration names the interface for one of the
// group's addresses.
func (g *group) configuresLink(link string) bool {
	return slices.ContainsFunc(g.def.Addresses, func(p netip.Prefix) bool {
		return g.def.InterfaceOf(p.Addr()) == link
	})
}

// isLinkAwaited reports whether the interface is configured for a group whose interfaces have not
// been found yet. An event for such an interface means that it is new or was renamed back.
func (gs *Groups) isLinkAwaited(link string) bool {
	for _, g := range gs.table.byName {
		if !g.resolved.known && g.configuresLink(link) {
			return true
		}
	}
	return false
}

// retryResolveIfDue periodically repeats the lookup for groups whose interfaces have not been
// found.
func (gs *Groups) retryResolveIfDue() {
	if gs.shared.Now < gs.nextResolveAt {
		return
	}
	gs.nextResolveAt = gs.shared.Now.Add(resolveInterval)
	for _, g := range gs.table.all() {
		if !g.resolved.known {
			g.resolveLinks()
		}
	}
}

// resolveLinks requests a lookup of the interfaces on which the group's addresses belong.
func (g *group) resolveLinks() {
	g.resolved.gen = g.shared.NextGen()
	if g.resolved.minGen == 0 {
		g.resolved.minGen = g.resolved.gen
	}
	req := core.ResolveLinks{Group: *g.def, Gen: g.resolved.gen}
	// Tell the lookup which interfaces the addresses are on now. Do so also if the configuration
	// has changed and its lookup is pending, as long as this node still serves the remaining
	// addresses.
	if g.resolved.known || g.lifecycle.isOpen() {
		req.Current = g.resolved.addrs
	}
	g.shared.Emit(req)
}

// onResolved handles the result of an interface lookup (core.ResolveLinks). If this node is serving
// the group and its addresses now belong on another interface, it stops serving the group.
func (gs *Groups) onResolved(ev core.LinksResolved) {
	g := gs.table.byName[ev.Group]
	if g == nil || !g.resolved.accepts(ev) {
		return
	}
	g.resolved.minGen = ev.Gen
	g.MarkDirty()
	if ev.Err != nil {
		// A witness needs no interface.
		if gs.shared.Self.Role != fsm.Witness && (g.resolved.known || g.resolved.err == "") {
			g.LogForGroup(core.Warn, "no interface for the group on this host", "error", ev.Err)
		}
		g.resolved.known = false
		g.resolved.pending = false
		g.resolved.err = ev.Err.Error()
		return
	}
	if g.lifecycle.isOpen() && len(slicesx.Difference(g.installed.bound, ev.Addrs)) > 0 {
		g.closeGroup("device-changed")
		// The new interface may lead to another LAN, where the address may be in use.
		g.resolved.conflictFree = false
	}
	g.resolved.addrs = ev.Addrs
	g.resolved.known = true
	g.resolved.pending = false
	g.resolved.err = ""
	if ev.KeptErr != nil {
		g.resolved.err = ev.KeptErr.Error()
	}
	oldRouters := g.vrrp.Routers
	g.routerView().Configure(g.resolved.addrs)
	if g.lifecycle.isOpen() {
		g.planJoin(oldRouters)
	}
}
