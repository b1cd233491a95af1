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

// What follows changes some addresses of a group that is open, and leaves those alone that stay: their entries in the fence run
// on to the deadline that they have, and are extended when the answers for the new epoch come. Those that go are shut at once,
// and those that come are opened by the new epoch's answers.

// The next change may come before the last one is done. What is still to leave then leaves together with what the new one takes
// away. What is on its way to the group arrives first, and what the new change adds comes after it.

// A joining has the addresses that come to an open group next.
type joinState struct {
	addrs        []vipctl.Address // empty if there are none
	gen          uint64           // the number of the Probe or Have under way, or zero
	conflictFree bool             // the LAN was asked, and no other host has them
	notBefore    election.Instant // nothing is done before
	listenUntil  election.Instant // until then new virtual routers listen
}

// keep leaves out the addresses that are not to come any more.
func (j *joinState) setAddrs(addrs []vipctl.Address) {
	if j.addrs = addrs; len(addrs) == 0 {
		*j = joinState{listenUntil: j.listenUntil}
	}
}

// changeReach gives the group other addresses or devices. If possible, the addresses that stay are served on meanwhile. Otherwise
// the whole group is shut first, and then the LAN is asked about the new addresses.
func (g *group) changeAddresses(def fsm.Group) {
	stay, removed := core.PartitionAddrs(g.bound, def)
	settingsChanged := len(slicesx.Difference(stay, g.bound)) > 0
	if g.canChangeInPlace(def, removed) {
		g.bound = stay
		coming, _ := core.PartitionAddrs(g.joining.addrs, def)
		g.joining.setAddrs(coming)
		g.resolved.addrs = stay
		g.removeAddresses(removed)
	} else {
		g.closeGroup(fsm.ReasonDocument.String())
		g.resolved.conflictFree = false
		g.vrrp.Routers, g.vrrp.ListenUntil = nil, 0
		g.ScheduleTick(0)
		if g.phase == probing { // the LAN is being asked about the old addresses
			g.setPhase(waiting)
		}
	}
	g.resolved.known, g.resolved.pending = false, g.resolved.pending || g.resolved.known
	*g.def = def
	if g.isOpen() && (g.syncRoutesAndRules(g.bound) || settingsChanged) {
		g.refresh()
	}
	g.resolveLinks()
}

// mayStay reports whether the addresses that stay can be served on meanwhile. The group does that only for a change of addresses. In
// every other case it is shut as a whole.
func (g *groupView) canChangeInPlace(def fsm.Group, removed []vipctl.Address) bool {
	switch {
	case g.phase != active, !g.resolved.known && !g.resolved.pending, g.lease.unconfirmedSince != 0, !g.isOwner():
		return false
	case g.def.Interface != def.Interface, g.def.Routed() != def.Routed(), g.def.VMAC != def.VMAC, g.def.Preempt != def.Preempt, !core.SameVRRP(g.def.VRRP, def.VRRP):
		return false
	}
	if serve, _ := core.PartitionAddrs(g.FilterPresent(g.bound), def); len(serve) == 0 {
		return false
	}
	if _, outranked := g.vrrp.Outranked(); outranked { // the gates are made anew, and have to listen first
		return false
	}
	return !core.OtherNodeOwnsAny(g.State, g.Self.ID, removed)
}

// depart shuts and removes the addresses that leave an open group. There is no release, because that would also end the voters'
// notes of the addresses that stay. The notes of the others end by themselves within a lease.
func (g *group) removeAddresses(addrs []vipctl.Address) {
	g.LogForGroup(core.Info, "the addresses of the group change, those that stay are held on", "stay", g.bound, "go", addrs)
	if len(addrs) == 0 {
		return
	}
	addrs = slices.Concat(g.leaving.Addrs, addrs)
	g.leaving = removal{Resources: core.Resources{Addrs: addrs}, gen: g.NextGen(), resetConns: !g.def.KeepConnections && !g.LifetimeFence}
	g.announcers.LAN.RetainAddrs(g.bound)
	g.closeFence(addrs)
	g.watchQueuesFlush(&g.leaving)
	g.requestRemoval(&g.leaving)
}

// whileLeaving notes when nothing can be heard any more of the addresses that have left the group.
func (g *group) advanceLeaving() {
	if len(g.leaving.Addrs) > 0 && g.advanceRemoval(&g.leaving) {
		g.leaving = removal{}
		g.groups.MarkAllGroupsDirty()
	}
}

// joins finds out which addresses an open group has still to get, after their devices have become known. If these addresses need
// a new virtual router, the node listens there first.
func (g *group) planJoin(oldRouters []*vrouter.VRouter) {
	j := &g.joining
	for _, s := range g.vrrp.Routers {
		if !slices.ContainsFunc(oldRouters, func(b *vrouter.VRouter) bool { return b.Link == s.Link && b.Family == s.Family }) {
			j.listenUntil = g.Now.Add(vrouter.ListenDuration(g.def.VRRP.Interval))
		}
	}
	j.setAddrs(slicesx.Difference(j.addrs, slicesx.Difference(j.addrs, g.resolved.addrs))) // another device may have been found for one
	missing := slicesx.Difference(g.resolved.addrs, g.bound)
	switch {
	case len(missing) == 0:
		g.bound = g.resolved.addrs // in the order of the document
	case j.gen == 0 && !j.conflictFree && !slices.Equal(missing, j.addrs):
		*j = joinState{addrs: missing, listenUntil: j.listenUntil}
	}
}

// whileJoining opens the addresses that came to the group. It needs answers for the present epoch, and gives them the same
// deadline as the others.
func (g *group) advanceJoining() {
	j := &g.joining
	if len(j.addrs) == 0 || j.gen != 0 || g.wakeIfFuture(max(j.notBefore, j.listenUntil)) {
		return
	}
	if d, ok := g.lease.allowedDeadline(); !ok || !g.canJoin(d) || g.lease.anyHeldElsewhere(j.addrs) || g.isAddressInUse() {
		return
	}
	j.gen = g.NextGen()
	if toProbe := g.addrsToProbe(j.addrs); !j.conflictFree && len(toProbe) > 0 {
		g.Emit(core.Probe{Group: g.name, Gen: j.gen, Addrs: toProbe})
		return
	}
	g.bound = slices.Concat(g.bound, j.addrs)
	g.syncRoutesAndRules(g.bound)
	g.writeFenceThenInstall(j.addrs, j.gen)
}

// mayJoin reports whether the answers allow exactly the deadline that the group has. If an earlier process left the group open,
// its deadline may be later. The voters have noted that later deadline only for the addresses of that time.
//
//quorate:rule join-by-answers
func (g *groupView) canJoin(allowed election.Instant) bool { return allowed == g.deadline }

// joinProbed takes the answer of the LAN about addresses that are to join the group. If another host has one of them, they do not
// join, and the LAN is asked again later. The group goes on serving its other addresses.
func (g *group) onJoinProbeResult(ev core.Probed) {
	g.MarkDirty()
	j := &g.joining
	j.gen, j.conflictFree = 0, false
	switch {
	case ev.Err != nil:
		g.LogForGroup(core.Error, "cannot ask the LAN whether the address is free", "error", ev.Err)
		j.notBefore = g.Now.Add(kernelErrorBackoff)
	case ev.MAC != "" && !slices.Contains(core.PlainAddrs(g.addrsToProbe(j.addrs)), ev.Addr): // meanwhile a router was heard that advertises it
	case ev.MAC != "":
		j.notBefore = g.recordConflict(ev, "it does not join the group")
	default:
		g.conflict = conflict{}
		j.conflictFree = true
	}
}

// joined is called when the addresses are on their devices. If the kernel refused one, the whole group is shut, as if the kernel
// had refused all of it.
func (g *group) onJoinResult(ev core.EnsureResult) {
	g.MarkDirty()
	if ev.Err != nil {
		g.onInstallError(ev.Err)
		return
	}
	g.LogForGroup(core.Info, "addresses joined the group", "epoch", g.epoch, "addresses", core.PlainAddrs(g.joining.addrs))
	g.announcers.LAN.AddAddrs(g.Now, g.joining.addrs)
	g.conflict = conflict{}
	g.joining.setAddrs(nil)
	if g.resolved.known {
		g.planJoin(g.vrrp.Routers)
	}
}

// openFor returns for how long the group has been open, for the renewal. It is zero while some of its addresses are still to
// come, because the other nodes must not take these for free.
func (g *groupView) openDuration() time.Duration {
	if !g.resolved.known || len(g.joining.addrs) > 0 {
		return 0
	}
	return max(g.Since(g.since), time.Microsecond)
}

// redefine takes over a definition in which the addresses stay where they are. The virtual routers are told if it changes
// anything for them.
func (g *group) updateDefinition(def fsm.Group) {
	same := core.SameVRRP(g.def.VRRP, def.VRRP) && g.def.Preempt == def.Preempt && slices.Equal(g.def.Advertised(), def.Advertised())
	*g.def = def
	if g.isOpen() && g.syncRoutesAndRules(slicesx.Difference(g.bound, g.joining.addrs)) {
		g.refresh()
	}
	if same {
		return
	}
	if g.resolved.known {
		g.routerView().Configure(g.resolved.addrs)
	}
	g.resolveLinks()
}
