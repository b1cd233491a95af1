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
func (g *group) vrrpView() vrouter.View {
	v := g.vrrpFacts()
	v.Group = g
	return v
}

// vrrpFacts returns the same for a question to them, which changes nothing.
func (g *situation) vrrpFacts() vrouter.View {
	return vrouter.View{Set: &g.vrrp, Scene: g.Scene, Ports: g.groups.Ports, Def: g.def, Priority: g.priority(), Open: g.open(), Active: g.phase == active}
}

func (g *group) Answer(at []vipctl.Address) { g.said.Adverts.Answer(g.view(), at) }
func (g *group) Resign(at []vipctl.Address) { g.said.Adverts.Resign(at) }

// Repeat announces addresses of an open group once more, besides the schedule, because some host may have forgotten them or
// believed another one.
func (g *group) Repeat(at []vipctl.Address) {
	if g.phase == active {
		g.said.LAN.Repeat(g.Here(at))
		g.Touch()
	}
}

// Competes is called when a router outside was heard to advertise these addresses. That router answers for them in competition
// with this node, and this is no address conflict. So an earlier conflict about them is void.
func (g *group) Competes(at []vipctl.Address) {
	if g.fault.why == election.UnfitConflict && slices.Contains(core.AddrsOf(at), g.conflict.addr) {
		g.fault = fault{}
		g.conflict = conflict{}
		g.Touch()
	}
}

// forbidden returns the reason why the routers that are heard do not let this node hold the group, or an empty text if they do.
// That can only forbid what the lease allows.
func (g *situation) forbidden() string { return g.vrrpFacts().Forbid(g.resolved.free) }

// unasked returns the addresses for which the LAN has to be asked whether another host has them.
func (g *situation) unasked(at []vipctl.Address) []vipctl.Address {
	if g.def.Routed() {
		return nil // there is no LAN that could be asked
	}
	return g.vrrp.Unasked(g.def, at)
}

// yielded reports whether only the routers outside keep this node from opening the group, while it has the lease. The renewal
// says so, and then the leader does not name another owner. That one would find the same, or might not hear the router that this
// node hears.
func (g *situation) yielded() bool {
	if g.phase != waiting || g.forbidden() == "" {
		return false
	}
	_, ok := g.permit.allows()
	return ok
}

// adaptRouters tells all virtual routers what they can send now.
func (h *Groups) adaptRouters() {
	for _, g := range h.all() {
		g.vrrpView().Adapt()
	}
}

// sourceChanged is called when adverts leave from another address of this host, or when none can be sent.
func (h *Groups) sourceChanged(ev core.SourceChanged) {
	h.Ports.SourceChanged(h.Now, ev)
	h.adaptRouters()
	h.AskSoon() // the other nodes must know whose adverts these are
}

// NameInsiders makes known which adverts are the cluster's own. These come from the source addresses that the other nodes state,
// and from the addresses where they listen. A silent node stays on the list, because its last adverts are no claim either. A node
// that is not on the list yet counts as a stranger, and so nothing is opened until its next renewal.
func (h *Groups) NameInsiders() {
	var from []netip.Addr
	for _, n := range h.Nodes() {
		if n.ID == h.Self.ID {
			continue
		}
		from = append(from, n.Address.Addr().Unmap().WithZone(""))
		from = append(from, h.Peer(n.ID).Sources...)
	}
	slices.SortFunc(from, netip.Addr.Compare)
	from = slices.Compact(from)
	if !h.Ports.NameInsiders(from) {
		return
	}
	h.Do(core.Insiders{From: from})
	for _, g := range h.all() {
		g.vrrpView().Tell(vrrpcompat.Insiders{From: from})
	}
}
