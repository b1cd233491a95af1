package groups

import (
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/announce"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

// announce passes a lifecycle event of the group to its announcers (ARP and NDP, VRRP and BGP).
func (g *group) announce(trigger announce.Trigger) { g.announcers.Announce(g.announceView(), trigger) }

// announceView returns the group's state in the form that the announcers need.
func (g *group) announceView() announce.View {
	advert := g.resolved.vrrpSettings()
	advert.Priority = uint8(g.vrrp.advertPriority())
	return announce.View{
		Shared:   g.shared,
		Pacer:    &g.groups.pace,
		Def:      g.def,
		Advert:   advert,
		Bound:    g.installed.bound,
		Deadline: g.lifecycle.deadline,
		Cutoff:   core.SendCutoff(g.lifecycle.deadline),
		Group:    g,
	}
}

// FilterPresent returns those of addrs that are installed for the group, excluding any that are
// still being added or are being removed.
func (g *group) FilterPresent(addrs []vipctl.Address) []vipctl.Address {
	served := g.change.servedAddrs()
	if sameSlice := len(addrs) > 0 && len(addrs) == len(served) && &addrs[0] == &served[0]; sameSlice {
		return addrs
	}
	return slicesx.Difference(addrs, slicesx.Difference(addrs, served))
}

// UpcomingAddrs returns the group's addresses if this node is waiting only for the previous owner
// before it starts serving them, and nil otherwise. It also returns nil once the wait has lasted a
// whole lease: the previous owner then appears to be still serving, and clients should be routed
// there.
func (g *group) UpcomingAddrs() []vipctl.Address {
	until := g.lifecycle.since.Add(g.shared.Lease)
	_, wants := g.shouldHold()
	if g.lifecycle.phase != waiting || !wants || g.shared.Now >= until {
		return nil
	}
	if g.shared.Now < g.eligibility.fault.until || !g.resolved.known || g.isAddressInUse() || !g.canPrestage() {
		return nil
	}
	g.WakeAt(until)
	return g.resolved.addrs
}

// Reannounce announces addresses of an active group again, outside the regular schedule, because a
// neighbour may have forgotten them or learned another host's MAC address.
func (g *group) Reannounce(addrs []vipctl.Address) {
	if g.lifecycle.phase == active {
		g.announcers.LAN.Repeat(g.FilterPresent(addrs))
		g.MarkDirty()
	}
}
