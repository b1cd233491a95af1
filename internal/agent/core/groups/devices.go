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

// resolveEvery is the time between two searches for the device of a group that has none.
const resolveInterval = 5 * time.Second

// link takes news of a device. Groups on a device that cannot carry anything are let go at once, because it would only cost time
// to wait for the end of the lease.
func (h *Groups) onLinkChange(ev core.LinkChanged) {
	inUse := h.isLinkInUse(ev.Name)
	wasDown, known := h.IsDown(ev.Name)
	oldMAC := h.Ports.UpdateLink(ev)
	if oldMAC != "" && inUse { // neighbours do not notice that by themselves
		h.Log(core.Warn, "a device has another hardware address; what is held there is announced again", "link", ev.Name, "was", oldMAC, "is", ev.MAC)
		h.reannounce(ev.Name)
	}
	if ev.Deleted && !inUse {
		h.Ports.DeleteLink(ev.Name)
	}
	if known && wasDown == !ev.OK && !h.isLinkAwaited(ev.Name) {
		return
	}
	if !inUse {
		// Containers come and go by the hundred. One look soon is enough for the groups without a device, to which a new one may
		// be the right one.
		h.nextResolveAt = min(h.nextResolveAt, h.Now)
		return
	}
	h.updateRouters()
	for _, g := range h.all() {
		if !g.resolved.known || g.usesLink(ev.Name) {
			g.resolveLinks()
		}
	}
	h.onEligibilityChanged()
}

// concerns reports whether a group uses the device.
func (h *Groups) isLinkInUse(link string) bool {
	for _, g := range h.byName {
		if g.usesLink(link) {
			return true
		}
	}
	return false
}

// uses reports whether the group has its addresses on the device, is meant to have them there, or tracks the device. It may know the device
// by another name than the kernel.
func (g *groupView) usesLink(link string) bool {
	return slices.ContainsFunc(g.resolved.addrs, func(p vipctl.Address) bool { return p.Link == link }) ||
		g.configuresLink(link) ||
		slices.ContainsFunc(g.def.TrackInterfaces, func(t fsm.Track) bool { return t.Interface == link })
}

// names reports whether the document names the device for an address of the group.
func (g *groupView) configuresLink(link string) bool {
	return slices.ContainsFunc(g.def.Addresses, func(p netip.Prefix) bool { return g.def.DeviceOf(p.Addr()) == link })
}

// missed reports whether a group that has no device here names this one. Then the device is new, or has its name again.
func (h *Groups) isLinkAwaited(link string) bool {
	for _, g := range h.byName {
		if !g.resolved.known && g.configuresLink(link) {
			return true
		}
	}
	return false
}

// resolveAgain searches for devices again now and then for the groups that have none.
func (h *Groups) retryResolveIfDue() {
	if h.Now < h.nextResolveAt {
		return
	}
	h.nextResolveAt = h.Now.Add(resolveInterval)
	for _, g := range h.all() {
		if !g.resolved.known {
			g.resolveLinks()
		}
	}
}

// resolve asks on which devices the group's addresses belong.
func (g *group) resolveLinks() {
	g.resolved.gen = g.NextGen()
	req := core.ResolveLinks{Group: *g.def, Gen: g.resolved.gen}
	if g.resolved.known || g.isOpen() { // open means that the document has changed, and what stays is served on
		req.Current = g.resolved.addrs
	}
	g.Emit(req)
}

// resolved takes the answer to that.
func (h *Groups) onResolved(ev core.LinksResolved) {
	g := h.byName[ev.Group]
	if g == nil || ev.Gen != g.resolved.gen {
		return // the answer is for an older version of the group
	}
	g.MarkDirty()
	if ev.Err != nil {
		if h.Self.Role != fsm.Witness && (g.resolved.known || g.resolved.err != ev.Err.Error()) { // a witness needs none
			g.LogForGroup(core.Warn, "no device for the group on this host", "error", ev.Err)
		}
		g.resolved.known, g.resolved.pending, g.resolved.err = false, false, ev.Err.Error()
		return
	}
	if g.isOpen() && len(slicesx.Difference(g.bound, ev.Addrs)) > 0 {
		g.closeGroup("device-changed")
		g.resolved.conflictFree = false // the new device may lead to another LAN, where a host has the address
	}
	g.resolved.addrs, g.resolved.known, g.resolved.pending, g.resolved.err = ev.Addrs, true, false, ""
	if ev.KeptErr != nil {
		g.resolved.err = ev.KeptErr.Error()
	}
	oldRouters := g.vrrp.Routers
	g.routerView().Configure(g.resolved.addrs)
	if g.isOpen() {
		g.planJoin(oldRouters)
	}
}
