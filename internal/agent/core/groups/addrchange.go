package groups

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/vrouter"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

// This file adds and removes addresses of a group that this node is serving, without interrupting
// the others. Such a change gives the group a new epoch. The remaining addresses keep their lease
// deadline, which is extended when the voters confirm the new epoch. Removed addresses are blocked
// immediately, and added ones are served only after that confirmation.

// A group's addresses can change again before the previous change has completed. Addresses that are
// still being removed are then merged into the new removal. Addresses that are already being added
// are finished first, and the new ones follow.

// A joinState tracks the next batch of addresses to be added to a group that this node is already
// serving.
type joinState struct {
	addrs []vipctl.Address // empty if none are joining
	// Number that matches the pending core.Probe or core.Ensure request to its result; zero if none
	// is pending.
	gen          uint64
	conflictFree bool             // a probe found no other host using the addresses
	notBefore    election.Instant // earliest time of the next attempt
	// Until this time, newly added virtual routers only listen for other routers' adverts.
	listenUntil election.Instant
}

// setAddrs replaces the list of addresses that are waiting to be added to a group that this node
// already serves. If the list is empty, it resets all state except listenUntil.
func (j *joinState) setAddrs(addrs []vipctl.Address) {
	j.addrs = addrs
	if len(addrs) == 0 {
		*j = joinState{listenUntil: j.listenUntil}
	}
}

// changeAddresses applies a group definition with different addresses or interfaces. If possible,
// the remaining addresses are served throughout. Otherwise this node stops serving the whole group,
// and probes the new addresses for conflicts before it resumes.
func (g *group) changeAddresses(def fsm.Group) {
	stay, removed := core.PartitionAddrs(g.installed.bound, def)
	settingsChanged := len(slicesx.Difference(stay, g.installed.bound)) > 0
	if g.canChangeInPlace(def, removed) {
		g.installed.bound = stay
		coming, _ := core.PartitionAddrs(g.installed.joining.addrs, def)
		g.installed.joining.setAddrs(coming)
		g.resolved.retain(stay)
		g.removeAddresses(removed)
	} else {
		g.closeGroup(fsm.ReasonConfigChanged.String())
		g.conflict.requireProbe()
		g.vrrp.discardRouters()
		// The running conflict probe checks the group's old addresses, not the new ones.
		if g.lifecycle.phase == probing {
			g.lifecycle.setPhase(waiting)
		}
	}
	g.resolved.invalidate()
	*g.def = def
	if g.lifecycle.isOpen() {
		routesChanged := g.syncRoutesAndRules(g.installed.bound)
		if routesChanged || settingsChanged {
			g.refresh()
		}
	}
	g.resolved.request()
}

// canChangeInPlace reports whether the remaining addresses can be served during the change to def.
// That is possible only if nothing but the addresses changes. In all other cases service of the
// whole group is interrupted.
func (g *group) canChangeInPlace(def fsm.Group, removed []vipctl.Address) bool {
	switch {
	case g.lifecycle.phase != active, !g.resolved.known && !g.resolved.pending, g.lease.unconfirmedSince != 0,
		!g.isOwner():
		return false
	case !core.SameAttachment(g.def, &def):
		return false
	}
	if serve, _ := core.PartitionAddrs(g.FilterPresent(g.installed.bound), def); len(serve) == 0 {
		return false
	}
	// A VRRP router outside the cluster has a higher priority. The address change resets what this
	// node knows about such routers (vrrpcompat.YieldGate), so it must stop serving the group and
	// listen for adverts first.
	if _, outranked := g.vrrp.Outranked(); outranked {
		return false
	}
	return !core.OtherNodeOwnsAny(g.shared.State, g.shared.Self.ID, removed)
}

// removeAddresses blocks and removes addresses that leave a group while this node serves it. It
// sends the voters no release, which would also cancel the lease on the remaining addresses. The
// lease on the removed ones expires by itself within one lease duration.
func (g *group) removeAddresses(addrs []vipctl.Address) {
	g.LogForGroup(core.Info, "updating the group's addresses; unchanged addresses stay up", "stay", g.installed.bound,
		"go", addrs)
	if len(addrs) == 0 {
		return
	}
	addrs = slices.Concat(g.installed.leaving.Addrs, addrs)
	g.installed.leaving = removal{
		Resources:  core.Resources{Addrs: addrs},
		gen:        g.shared.NextGen(),
		resetConns: !g.def.KeepConnections && !g.shared.LifetimeFence,
	}
	g.announcers.LAN.RetainAddrs(g.installed.bound)
	g.closeFence(addrs)
	g.watchQueuesFlush(&g.installed.leaving)
	g.requestRemoval(&g.installed.leaving)
}

// advanceLeaving advances the removal of addresses that have left the group, and clears it once it
// is complete.
func (g *group) advanceLeaving() {
	if len(g.installed.leaving.Addrs) == 0 {
		return
	}
	if done := g.advanceRemoval(&g.installed.leaving); done {
		g.groups.onAddrsRemoved(g.installed.leaving.Addrs)
		g.installed.leaving = removal{}
		g.MarkDirty()
	}
}

// planJoin determines which addresses still have to be added to a group that this node serves, once
// their interfaces are known. If they need a new virtual router, the node first listens for other
// routers on that interface.
func (g *group) planJoin(oldRouters []*vrouter.VRouter) {
	j := &g.installed.joining
	for _, vr := range g.vrrp.Routers {
		sameRouter := func(old *vrouter.VRouter) bool { return old.Link == vr.Link && old.Family == vr.Family }
		if !slices.ContainsFunc(oldRouters, sameRouter) {
			j.listenUntil = g.shared.Now.Add(vrouter.ListenDuration(g.def.VRRP.Interval))
		}
	}
	// Drop pending addresses that are outdated, for example because they now belong on another
	// interface.
	j.setAddrs(slicesx.Difference(j.addrs, slicesx.Difference(j.addrs, g.resolved.addrs)))
	missing := slicesx.Difference(g.resolved.addrs, g.installed.bound)
	switch {
	case len(missing) == 0:
		g.installed.bound = g.resolved.addrs // adopt the order of the configuration
	case j.gen == 0 && !j.conflictFree && !slices.Equal(missing, j.addrs):
		*j = joinState{addrs: missing, listenUntil: j.listenUntil}
	}
}

// advanceJoining probes and then installs the addresses that were added to the group. It waits
// until the voters have confirmed the lease for the changed group, and gives the new addresses the
// same deadline as the others.
func (g *group) advanceJoining() {
	j := &g.installed.joining
	if len(j.addrs) == 0 || j.gen != 0 {
		return
	}
	from := max(j.notBefore, j.listenUntil)
	g.wakeIfFuture(from)
	if g.shared.Now < from {
		return
	}
	if deadline, ok := g.lease.allowedDeadline(); !ok || !g.canJoin(deadline) {
		return
	}
	if g.lease.anyHeldElsewhere(j.addrs) || g.isAddressInUse() {
		return
	}
	j.gen = g.shared.NextGen()
	if toProbe := g.vrrp.addrsToProbe(j.addrs); !j.conflictFree && len(toProbe) > 0 {
		g.shared.Emit(core.Probe{Group: g.name, Gen: j.gen, Addrs: toProbe})
		return
	}
	g.installed.bound = slices.Concat(g.installed.bound, j.addrs)
	g.syncRoutesAndRules(g.installed.bound)
	g.writeFenceThenInstall(j.addrs, j.gen)
}

// canJoin reports whether new addresses can be added to a group that this node is serving. They get
// the group's current lease deadline, so it must equal allowed, the deadline that the voters'
// replies support. A deadline left by the daemon's previous run can be later, and the voters have
// recorded it only for the addresses that the group had then.
//
//quorate:rule added-vip-needs-replies
func (g *group) canJoin(allowed election.Instant) bool { return allowed == g.lifecycle.deadline }

// onJoinProbeResult handles the result of a conflict probe for addresses that are being added to a
// group that this node serves. If another host uses one of them, none is added and the probe is
// repeated later. The group's other addresses are still served.
func (g *group) onJoinProbeResult(ev core.Probed) {
	g.MarkDirty()
	j := &g.installed.joining
	j.gen = 0
	j.conflictFree = false
	switch {
	case ev.Err != nil:
		g.LogForGroup(core.Error, "failed to probe the LAN for a duplicate address", "error", ev.Err)
		j.notBefore = g.shared.Now.Add(kernelErrorBackoff)
	case ev.MAC != "" && !slices.Contains(core.PlainAddrs(g.vrrp.addrsToProbe(j.addrs)), ev.Addr):
		// Ignore the conflict: since the probe began, a VRRP router has been seen advertising the
		// address, which explains the reply.
	case ev.MAC != "":
		j.notBefore = g.conflict.record(ev, "not adding it to the group")
	default:
		g.conflict.clear()
		j.conflictFree = true
	}
}

// onJoinResult handles the result of installing addresses that were added to a group while this
// node serves it. If the kernel rejected one of them, the node stops serving the whole group, as
// after a failed initial installation.
func (g *group) onJoinResult(ev core.EnsureResult) {
	g.MarkDirty()
	if ev.Err != nil {
		g.onInstallError(ev.Err)
		return
	}
	g.LogForGroup(core.Info, "added addresses to group",
		"epoch", g.lifecycle.epoch, "addresses", core.PlainAddrs(g.installed.joining.addrs))
	g.announcers.LAN.AddAddrs(g.shared.Now, g.installed.joining.addrs)
	if !g.def.KeepConnections {
		g.shared.Emit(core.EndStaleConnections{Group: g.name, Addrs: g.installed.joining.addrs})
	}
	g.conflict.clear()
	g.installed.joining.setAddrs(nil)
	if g.resolved.known {
		g.planJoin(g.vrrp.Routers)
	}
}

// openDuration returns how long this node has been serving the group, for use in renewals. It
// returns zero while some addresses have yet to be added, so that peers do not assume those to be
// free of conflicts.
func (g *group) openDuration() time.Duration {
	if !g.resolved.known || len(g.installed.joining.addrs) > 0 {
		return 0
	}
	return max(g.shared.Since(g.lifecycle.since), minOpenDuration)
}

// minOpenDuration is the lowest result of openDuration for a group that has all its addresses.
const minOpenDuration = time.Microsecond

// updateDefinition applies a definition that leaves the addresses and interfaces unchanged. It
// updates the routes and rules, and the virtual routers if their settings differ.
func (g *group) updateDefinition(def fsm.Group) {
	same := core.SameVRRP(g.def.VRRP, def.VRRP) && g.def.Preempt == def.Preempt &&
		slices.Equal(g.def.VRRPAddrs(), def.VRRPAddrs())
	*g.def = def
	if g.lifecycle.isOpen() {
		joined := slicesx.Difference(g.installed.bound, g.installed.joining.addrs)
		if changed := g.syncRoutesAndRules(joined); changed {
			g.refresh()
		}
	}
	if same {
		return
	}
	if g.resolved.known {
		g.routerView().Configure(g.resolved.addrs)
	}
	g.resolved.request()
}
