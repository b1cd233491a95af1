package groups

import (
	"net/netip"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/vrouter"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vrrpcompat"
)

// vrrpView returns what the group's virtual routers decide by, and lets them act on the group.
func (g *group) routerView() vrouter.View {
	v := g.readOnlyRouterView()
	v.Group = g
	return v
}

// vrrpFacts returns the same for a question to them, which changes nothing.
func (g *groupView) readOnlyRouterView() vrouter.View {
	return vrouter.View{Set: &g.vrrp, NodeState: g.NodeState, Ports: g.groups.Ports, Def: g.def, Priority: g.advertPriority(), Open: g.isOpen(), Active: g.phase == active}
}

func (g *group) AdvertiseNow(addrs []vipctl.Address) {
	g.announcers.Adverts.SendNow(g.announceView(), addrs)
}
func (g *group) Resign(addrs []vipctl.Address) { g.announcers.Adverts.Resign(addrs) }

// Repeat announces addresses of an open group once more, besides the schedule, because some host may have forgotten them or
// believed another one.
func (g *group) Reannounce(addrs []vipctl.Address) {
	if g.phase == active {
		g.announcers.LAN.Repeat(g.FilterPresent(addrs))
		g.MarkDirty()
	}
}

// Competes is called when a router outside was heard to advertise these addresses. That router answers for them in competition
// with this node, and this is no address conflict. So an earlier conflict about them is void.
func (g *group) OnExternalAdvert(addrs []vipctl.Address) {
	if g.fault.reason == election.UnfitConflict && slices.Contains(core.PlainAddrs(addrs), g.conflict.addr) {
		g.fault = fault{}
		g.conflict = conflict{}
		g.MarkDirty()
	}
}

// forbidden returns the reason why the routers that are heard do not let this node hold the group, or an empty text if they do.
// That can only forbid what the lease allows.
func (g *groupView) vrrpBlockReason() string {
	return g.readOnlyRouterView().BlockReason(g.resolved.conflictFree)
}

// unasked returns the addresses for which the LAN has to be asked whether another host has them.
func (g *groupView) addrsToProbe(addrs []vipctl.Address) []vipctl.Address {
	if g.def.Routed() {
		return nil // there is no LAN that could be asked
	}
	return g.vrrp.AddrsToProbe(g.def, addrs)
}

// yielded reports whether only the routers outside keep this node from opening the group, while it has the lease. The renewal
// says so, and then the leader does not name another owner. That one would find the same, or might not hear the router that this
// node hears.
func (g *groupView) hasYielded() bool {
	if g.phase != waiting || g.vrrpBlockReason() == "" {
		return false
	}
	_, ok := g.lease.allowedDeadline()
	return ok
}

// adaptRouters tells all virtual routers what they can send now.
func (h *Groups) updateRouters() {
	for _, g := range h.all() {
		g.routerView().Refresh()
	}
}

// sourceChanged is called when adverts leave from another address of this host, or when none can be sent.
func (h *Groups) onAdvertSourceChanged(ev core.SourceChanged) {
	h.Ports.UpdateSource(h.Now, ev)
	h.updateRouters()
	h.RenewSoon() // the other nodes must know whose adverts these are
}

// NameInsiders makes known which adverts are the cluster's own. These come from the source addresses that the other nodes state,
// and from the addresses where they listen. A silent node stays on the list, because its last adverts are no claim either. A node
// that is not on the list yet counts as a stranger, and so nothing is opened until its next renewal.
func (h *Groups) RefreshClusterAdvertSources() {
	var sources []netip.Addr
	for _, n := range h.Nodes() {
		if n.ID == h.Self.ID {
			continue
		}
		sources = append(sources, n.Address.Addr().Unmap().WithZone(""))
		sources = append(sources, h.Peer(n.ID).Sources...)
	}
	slices.SortFunc(sources, netip.Addr.Compare)
	sources = slices.Compact(sources)
	if !h.Ports.UpdateClusterSources(sources) {
		return
	}
	h.Emit(core.SetClusterSources{Sources: sources})
	for _, g := range h.all() {
		g.routerView().NotifyGates(vrrpcompat.Insiders{From: sources})
	}
}
