package groups

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/vrouter"
	"github.com/quorate/quorate/vipctl"
)

// A groupRouters holds a group's virtual routers, and decides what the VRRP routers outside the
// cluster allow.
type groupRouters struct {
	*groupEnv
	resolved *linkResolution
	conflict *conflictWatch
	vacancy  *vacancyWatch
	health   *groupHealth

	vrouter.Set
	// advertisers belong to the groups with VRRP with which this one yields; see companion.go.
	advertisers []*groupRouters
}

// discardRouters forgets the virtual routers, until the group's interfaces are known again.
func (r *groupRouters) discardRouters() {
	r.Routers = nil
	r.ScheduleTick(0)
}

// routerView returns the view of the group that its VRRP virtual routers use. Through it they can
// read the group's state and also act on the group.
func (g *group) routerView() vrouter.View {
	v := g.vrrp.readOnlyView()
	v.Group = g
	return v
}

// readOnlyView is like group.routerView, but only for queries that change nothing.
func (r *groupRouters) readOnlyView() vrouter.View {
	return vrouter.View{
		Set:      &r.Set,
		Shared:   r.shared,
		Ports:    r.groups.ports,
		Def:      r.def,
		Priority: r.advertPriority(),
		Open:     r.lifecycle.isOpen(),
		Active:   r.lifecycle.phase == active,
	}
}

func (g *group) AdvertiseNow(addrs []vipctl.Address) {
	g.announcers.Adverts.SendNow(g.announceView(), addrs)
}
func (g *group) Resign(addrs []vipctl.Address) { g.announcers.Adverts.Resign(addrs) }

// OnExternalAdvert is called when a VRRP router outside the cluster advertises these addresses.
// That router competes for them by VRRP, which is not an address conflict, so any conflict recorded
// for them or for the group's companions is cleared.
func (g *group) OnExternalAdvert(addrs []vipctl.Address) {
	if !g.shared.Standalone {
		g.conflict.forgetProbe() // a probe from before that router appeared says nothing about the time after it
	}
	g.clearConflictOn(addrs)
	for _, c := range g.companions {
		c.clearConflictOn(c.resolved.addrs)
	}
}

func (g *group) clearConflictOn(addrs []vipctl.Address) {
	if g.eligibility.fault.reason == election.UnfitConflict && slices.Contains(core.PlainAddrs(addrs), g.conflict.addr) {
		g.eligibility.clearFault()
		g.conflict.clear()
		g.MarkDirty()
	}
}

// blockReason returns why other VRRP routers prevent this node from holding the group, or "" if
// they do not. VRRP can stop a node from using its lease, but never allows it to serve without one.
func (r *groupRouters) blockReason() string {
	if advertiser, reason := r.blockingAdvertiser(); advertiser != nil {
		return reason
	}
	return r.readOnlyView().BlockReason(r.conflict.isFree)
}

// isListening reports whether the group waits for the end of its own listening for an external router.
func (r *groupRouters) isListening() bool {
	return r.readOnlyView().BlockReason(r.conflict.isFree) == vrouter.ReasonListening
}

// canYield reports whether another router's advert can make this node give up the group.
func (r *groupRouters) canYield() bool {
	yieldsItself := r.def.VRRP.ID != 0 && r.def.VRRP.Outranked != fsm.OutrankedHold
	return yieldsItself || slices.ContainsFunc(r.advertisers, (*groupRouters).canYield)
}

// addrsToProbe returns those of the addresses that need a conflict probe.
func (r *groupRouters) addrsToProbe(addrs []vipctl.Address) []vipctl.Address {
	if r.def.UsesBGP() {
		return nil // a group announced by BGP has no LAN to probe
	}
	if r.takesOverFromRouter() {
		return nil
	}
	return r.AddrsToProbe(r.def, addrs)
}

// hasYielded reports whether this node has the lease and only VRRP routers outside the cluster keep
// it from serving the group's VIPs. The lease renewal reports this so that the leader does not
// reassign the group. Another owner would yield too, or might not receive the adverts that this
// node receives. The wait for a health check to pass counts too, because the leader ends that
// wait by itself.
func (g *group) hasYielded() bool {
	if g.lifecycle.phase != waiting || g.vrrp.blockReason() == "" && !g.health.delaysTakeover() {
		return false
	}
	_, ok := g.lease.allowedDeadline()
	return ok
}

// HasExternalActive reports whether this node receives the adverts of an Active VRRP router outside
// the cluster, for the named group or for a group with which it yields.
func (gs *Groups) HasExternalActive(name string) bool {
	g := gs.table.byName[name]
	if g == nil {
		return false
	}
	isActive := func(r *groupRouters) bool { return r.IsExternalActive(gs.shared.Now) }
	return isActive(&g.vrrp) || slices.ContainsFunc(g.vrrp.advertisers, isActive)
}

// updateRouters re-evaluates for all virtual routers which adverts they can send.
func (gs *Groups) updateRouters() {
	for _, g := range gs.table.all() {
		g.routerView().Refresh()
	}
}

// onAdvertSourceChanged handles a change of the source address of this host's adverts, including
// the loss of any usable source.
func (gs *Groups) onAdvertSourceChanged(ev core.SourceChanged) {
	gs.ports.UpdateSource(gs.shared.Now, ev)
	gs.updateRouters()
	// Report the new source address, so that peers do not mistake this node for an external router.
	gs.shared.RenewSoon()
}

// RefreshClusterAdvertSources re-evaluates which adverts come from the cluster itself, after a
// change of the replicated state or of a peer's daemon.
func (gs *Groups) RefreshClusterAdvertSources() {
	gs.ports.ClusterSources.Refresh(gs.shared)
	for _, g := range gs.table.all() {
		if len(g.vrrp.Routers) > 0 {
			g.routerView().RetractOwnAdverts()
		}
	}
}

// wakeWhenUnblocked schedules the group for when time alone can end the block that blockReason names.
func (r *groupRouters) wakeWhenUnblocked() {
	r.wakeIfFuture(r.ListenUntil())
	r.wakeIfFuture(r.BackoffUntil)
	for _, a := range r.advertisers {
		r.wakeIfFuture(a.ListenUntil())
		r.wakeIfFuture(a.ExternalActiveUntil())
	}
}

// lastExternalAdvertAt returns when a router outside the cluster last advertised the VIPs of the
// group or of one of its advertisers, or zero if none has.
func (r *groupRouters) lastExternalAdvertAt() election.Instant {
	at := r.ExternalAdvertAt
	for _, a := range r.advertisers {
		at = max(at, a.ExternalAdvertAt)
	}
	return at
}
