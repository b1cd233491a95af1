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
type joining struct {
	at     []vipctl.Address // empty if there are none
	gen    uint64           // the number of the Probe or Have under way, or zero
	free   bool             // the LAN was asked, and no other host has them
	after  election.Instant // nothing is done before
	listen election.Instant // until then new virtual routers listen
}

// keep leaves out the addresses that are not to come any more.
func (j *joining) keep(at []vipctl.Address) {
	if j.at = at; len(at) == 0 {
		*j = joining{listen: j.listen}
	}
}

// changeReach gives the group other addresses or devices. If possible, the addresses that stay are served on meanwhile. Otherwise
// the whole group is shut first, and then the LAN is asked about the new addresses.
func (g *group) changeReach(def fsm.Group) {
	stay, away := core.Divide(g.bound, def)
	restands := len(slicesx.Minus(stay, g.bound)) > 0
	if g.mayStay(def, away) {
		g.bound = stay
		coming, _ := core.Divide(g.joining.at, def)
		g.joining.keep(coming)
		g.resolved.at = stay
		g.depart(away)
	} else {
		g.shut(fsm.ReasonDocument.String())
		g.resolved.free = false
		g.vrrp.All, g.vrrp.ListenUntil = nil, 0
		g.TickAt(0)
		if g.phase == probing { // the LAN is being asked about the old addresses
			g.become(waiting)
		}
	}
	g.resolved.known, g.resolved.fresh = false, g.resolved.fresh || g.resolved.known
	*g.def = def
	if g.open() && (g.accompany(g.bound) || restands) {
		g.refresh()
	}
	g.resolve()
}

// mayStay reports whether the addresses that stay can be served on meanwhile. The group does that only for a change of addresses. In
// every other case it is shut as a whole.
func (g *situation) mayStay(def fsm.Group, away []vipctl.Address) bool {
	switch {
	case g.phase != active, !g.resolved.known && !g.resolved.fresh, g.permit.unproven != 0, !g.owns():
		return false
	case g.def.Interface != def.Interface, g.def.Routed() != def.Routed(), g.def.VMAC != def.VMAC, g.def.Preempt != def.Preempt, !core.SameVRRP(g.def.VRRP, def.VRRP):
		return false
	}
	if serve, _ := core.Divide(g.Here(g.bound), def); len(serve) == 0 {
		return false
	}
	if _, outranked := g.vrrp.Outranked(); outranked { // the gates are made anew, and have to listen first
		return false
	}
	return !core.OthersOwn(g.State, g.Self.ID, away)
}

// depart shuts and removes the addresses that leave an open group. There is no release, because that would also end the voters'
// notes of the addresses that stay. The notes of the others end by themselves within a lease.
func (g *group) depart(at []vipctl.Address) {
	g.Say(core.Info, "the addresses of the group change, those that stay are held on", "stay", g.bound, "go", at)
	if len(at) == 0 {
		return
	}
	at = slices.Concat(g.leaving.At, at)
	g.leaving = removal{Holding: core.Holding{At: at}, gen: g.NextGen(), reset: !g.def.KeepConnections && !g.LifetimeFence}
	g.said.LAN.Leave(g.bound)
	g.shutFence(at)
	g.drain(&g.leaving)
	g.remove(&g.leaving)
}

// whileLeaving notes when nothing can be heard any more of the addresses that have left the group.
func (g *group) whileLeaving() {
	if len(g.leaving.At) > 0 && g.removed(&g.leaving) {
		g.leaving = removal{}
		g.groups.TouchAll()
	}
}

// joins finds out which addresses an open group has still to get, after their devices have become known. If these addresses need
// a new virtual router, the node listens there first.
func (g *group) joins(before []*vrouter.VRouter) {
	j := &g.joining
	for _, s := range g.vrrp.All {
		if !slices.ContainsFunc(before, func(b *vrouter.VRouter) bool { return b.Link == s.Link && b.Family == s.Family }) {
			j.listen = g.Now.Add(vrouter.ListenFor(g.def.VRRP.Interval))
		}
	}
	j.keep(slicesx.Minus(j.at, slicesx.Minus(j.at, g.resolved.at))) // another device may have been found for one
	at := slicesx.Minus(g.resolved.at, g.bound)
	switch {
	case len(at) == 0:
		g.bound = g.resolved.at // in the order of the document
	case j.gen == 0 && !j.free && !slices.Equal(at, j.at):
		*j = joining{at: at, listen: j.listen}
	}
}

// whileJoining opens the addresses that came to the group. It needs answers for the present epoch, and gives them the same
// deadline as the others.
func (g *group) whileJoining() {
	j := &g.joining
	if len(j.at) == 0 || j.gen != 0 || g.waitFor(max(j.after, j.listen)) {
		return
	}
	if d, ok := g.permit.allows(); !ok || !g.mayJoin(d) || g.permit.heldOn(j.at) || g.occupied() {
		return
	}
	j.gen = g.NextGen()
	if ask := g.unasked(j.at); !j.free && len(ask) > 0 {
		g.Do(core.Probe{Group: g.name, Gen: j.gen, At: ask})
		return
	}
	g.bound = slices.Concat(g.bound, j.at)
	g.accompany(g.bound)
	g.fenceThenAddress(j.at, j.gen)
}

// mayJoin reports whether the answers allow exactly the deadline that the group has. If an earlier process left the group open,
// its deadline may be later. The voters have noted that later deadline only for the addresses of that time.
//
//quorate:rule join-by-answers
func (g *situation) mayJoin(allowed election.Instant) bool { return allowed == g.deadline }

// joinProbed takes the answer of the LAN about addresses that are to join the group. If another host has one of them, they do not
// join, and the LAN is asked again later. The group goes on serving its other addresses.
func (g *group) joinProbed(ev core.Probed) {
	g.Touch()
	j := &g.joining
	j.gen, j.free = 0, false
	switch {
	case ev.Err != nil:
		g.Say(core.Error, "cannot ask the LAN whether the address is free", "error", ev.Err)
		j.after = g.Now.Add(kernelRetry)
	case ev.MAC != "" && !slices.Contains(core.AddrsOf(g.unasked(j.at)), ev.Addr): // meanwhile a router was heard that advertises it
	case ev.MAC != "":
		j.after = g.taken(ev, "it does not join the group")
	default:
		g.conflict = conflict{}
		j.free = true
	}
}

// joined is called when the addresses are on their devices. If the kernel refused one, the whole group is shut, as if the kernel
// had refused all of it.
func (g *group) joined(ev core.Has) {
	g.Touch()
	if ev.Err != nil {
		g.refusedAddress(ev.Err)
		return
	}
	g.Say(core.Info, "addresses joined the group", "epoch", g.epoch, "addresses", core.AddrsOf(g.joining.at))
	g.said.LAN.Join(g.Now, g.joining.at)
	g.conflict = conflict{}
	g.joining.keep(nil)
	if g.resolved.known {
		g.joins(g.vrrp.All)
	}
}

// openFor returns for how long the group has been open, for the renewal. It is zero while some of its addresses are still to
// come, because the other nodes must not take these for free.
func (g *situation) openFor() time.Duration {
	if !g.resolved.known || len(g.joining.at) > 0 {
		return 0
	}
	return max(g.Since(g.since), time.Microsecond)
}

// redefine takes over a definition in which the addresses stay where they are. The virtual routers are told if it changes
// anything for them.
func (g *group) redefine(def fsm.Group) {
	same := core.SameVRRP(g.def.VRRP, def.VRRP) && g.def.Preempt == def.Preempt && slices.Equal(g.def.Advertised(), def.Advertised())
	*g.def = def
	if g.open() && g.accompany(slicesx.Minus(g.bound, g.joining.at)) {
		g.refresh()
	}
	if same {
		return
	}
	if g.resolved.known {
		g.vrrpView().Take(g.resolved.at)
	}
	g.resolve()
}
