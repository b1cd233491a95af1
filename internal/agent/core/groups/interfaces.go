package groups

import (
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// resolveInterval is the time between two interface lookups for a group whose interface has not
// been found.
const resolveInterval = 5 * time.Second

// onLinkChange handles a change of a network interface. Groups on an interface that is down are
// released immediately, because waiting for the lease to expire would only delay the failover.
func (gs *Groups) onLinkChange(ev core.LinkChanged) {
	inUse := gs.isLinkInUse(ev.Name)
	wasDown, known := gs.ports.IsDown(ev.Name)
	oldMAC := gs.ports.UpdateLink(gs.shared.Now, ev)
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
		if wasDown && ev.OK && g.vrrp.ListensOn(ev.Name) {
			g.listenAgain()
		}
		if !g.resolved.known || g.resolved.usesLink(ev.Name) {
			g.resolved.request()
		}
	}
	gs.OnEligibilityChanged()
}

// isLinkInUse reports whether any group uses the interface.
func (gs *Groups) isLinkInUse(link string) bool {
	for _, g := range gs.table.byName {
		if g.resolved.usesLink(link) {
			return true
		}
	}
	return false
}

// isLinkAwaited reports whether the interface is configured for a group whose interfaces have not
// been found yet. An event for such an interface means that it is new or was renamed back.
func (gs *Groups) isLinkAwaited(link string) bool {
	for _, g := range gs.table.byName {
		if !g.resolved.known && g.resolved.configuresLink(link) {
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
			g.resolved.request()
		}
	}
}

// onResolved handles the result of an interface lookup (core.ResolveLinks). If this node is serving
// the group and its addresses now belong on another interface, it stops serving the group.
func (gs *Groups) onResolved(ev core.LinksResolved) {
	g := gs.table.byName[ev.Group]
	if g == nil || !g.resolved.accepts(ev) {
		return
	}
	g.MarkDirty()
	if ev.Err != nil {
		g.resolved.onFailed(ev)
		return
	}
	if g.lifecycle.isOpen() && len(slicesx.Difference(g.installed.bound, ev.Addrs)) > 0 {
		g.closeGroup("device-changed")
		// The new interface may lead to another LAN, where the address may be in use.
		g.conflict.requireProbe()
		g.vacancy.reset()
	}
	g.resolved.onFound(ev)
	oldRouters := g.vrrp.Routers
	g.routerView().Configure(g.resolved.vrrpSettings(), g.resolved.addrs)
	if g.lifecycle.isOpen() {
		g.change.planJoin(oldRouters)
	}
}
