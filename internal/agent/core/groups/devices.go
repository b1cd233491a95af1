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
const resolveEvery = 5 * time.Second

// link takes news of a device. Groups on a device that cannot carry anything are let go at once, because it would only cost time
// to wait for the end of the lease.
func (h *Groups) link(ev core.Link) {
	concerns := h.concerns(ev.Name)
	wasDown, known := h.Down(ev.Name)
	was := h.Ports.Take(ev)
	if was != "" && concerns { // neighbours do not notice that by themselves
		h.Say(core.Warn, "a device has another hardware address; what is held there is announced again", "link", ev.Name, "was", was, "is", ev.MAC)
		h.reannounce(ev.Name)
	}
	if ev.Gone && !concerns {
		h.Ports.Forget(ev.Name)
	}
	if known && wasDown == !ev.OK && !h.missed(ev.Name) {
		return
	}
	if !concerns {
		// Containers come and go by the hundred. One look soon is enough for the groups without a device, to which a new one may
		// be the right one.
		h.lookAt = min(h.lookAt, h.Now)
		return
	}
	h.adaptRouters()
	for _, g := range h.all() {
		if !g.resolved.known || g.uses(ev.Name) {
			g.resolve()
		}
	}
	h.fitnessChanged()
}

// concerns reports whether a group uses the device.
func (h *Groups) concerns(link string) bool {
	for _, g := range h.byName {
		if g.uses(link) {
			return true
		}
	}
	return false
}

// uses reports whether the group has its addresses on the device, is meant to have them there, or tracks the device. It may know the device
// by another name than the kernel.
func (g *situation) uses(link string) bool {
	return slices.ContainsFunc(g.resolved.at, func(p vipctl.Address) bool { return p.Link == link }) ||
		g.names(link) ||
		slices.ContainsFunc(g.def.TrackInterfaces, func(t fsm.Track) bool { return t.Interface == link })
}

// names reports whether the document names the device for an address of the group.
func (g *situation) names(link string) bool {
	return slices.ContainsFunc(g.def.Addresses, func(p netip.Prefix) bool { return g.def.DeviceOf(p.Addr()) == link })
}

// missed reports whether a group that has no device here names this one. Then the device is new, or has its name again.
func (h *Groups) missed(link string) bool {
	for _, g := range h.byName {
		if !g.resolved.known && g.names(link) {
			return true
		}
	}
	return false
}

// resolveAgain searches for devices again now and then for the groups that have none.
func (h *Groups) resolveAgain() {
	if h.Now < h.lookAt {
		return
	}
	h.lookAt = h.Now.Add(resolveEvery)
	for _, g := range h.all() {
		if !g.resolved.known {
			g.resolve()
		}
	}
}

// resolve asks on which devices the group's addresses belong.
func (g *group) resolve() {
	g.resolved.asked = g.NextGen()
	ask := core.Resolve{Group: *g.def, Gen: g.resolved.asked}
	if g.resolved.known || g.open() { // open means that the document has changed, and what stays is served on
		ask.Now = g.resolved.at
	}
	g.Do(ask)
}

// resolved takes the answer to that.
func (h *Groups) resolved(ev core.Resolved) {
	g := h.byName[ev.Group]
	if g == nil || ev.Gen != g.resolved.asked {
		return // the answer is for an older version of the group
	}
	g.Touch()
	if ev.Err != nil {
		if h.Self.Role != fsm.Witness && (g.resolved.known || g.resolved.err != ev.Err.Error()) { // a witness needs none
			g.Say(core.Warn, "no device for the group on this host", "error", ev.Err)
		}
		g.resolved.known, g.resolved.fresh, g.resolved.err = false, false, ev.Err.Error()
		return
	}
	if g.open() && len(slicesx.Minus(g.bound, ev.At)) > 0 {
		g.shut("device-changed")
		g.resolved.free = false // the new device may lead to another LAN, where a host has the address
	}
	g.resolved.at, g.resolved.known, g.resolved.fresh, g.resolved.err = ev.At, true, false, ""
	if ev.Stays != nil {
		g.resolved.err = ev.Stays.Error()
	}
	before := g.vrrp.All
	g.vrrpView().Take(g.resolved.at)
	if g.open() {
		g.joins(before)
	}
}
