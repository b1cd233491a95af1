package groups

import (
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// onCleanupDone is called when the startup cleanup has removed everything that the daemon's
// previous run left, except for addresses that are still served under that run's lease. This
// process takes over the groups of those addresses. It shuts down all other groups as if it had
// been serving them, so that the voters receive a release for them.
func (gs *Groups) onCleanupDone() {
	inherited := gs.PreviousRun.Finish()
	gs.inheritServices()
	for _, g := range gs.table.all() {
		g.MarkDirty()
		if g.isOwner() {
			g.cleaner.inheritAssignment()
		}
		if leftovers := inherited[g.name]; len(leftovers) > 0 {
			g.adopt(leftovers)
		} else {
			g.lifecycle.enterPhase(closing, gs.shared.Now)
			g.installed.markCleanedUp()
		}
	}
	if len(gs.addressLosses) > 0 { // an address may have returned while the daemon was stopped
		gs.reconcileIfDue()
	}
}

// adopt continues to serve the group with the addresses that the previous run left on the host. If
// that is not allowed, for example because the group has another owner or belongs on another
// interface, the group is released in the usual way.
func (g *group) adopt(leftovers []core.InheritedAddr) {
	g.lifecycle.openUntil(core.InheritedDeadline(leftovers))
	var addrs []vipctl.Address
	for _, l := range leftovers {
		addrs = append(addrs, l.Addr)
	}
	g.installed.markInherited(addrs)
	g.groups.table.byAddr = nil
	g.reconcile.scheduleRefresh(g.shared.Now)
	g.conflict.markFree()
	if !g.resolved.known || !core.InheritedInPlace(g.resolved.addrs, leftovers) {
		g.closeGroup("device-changed")
		return
	}
	g.installed.setBound(g.resolved.addrs)
	g.shared.RenewSoon()
	g.LogForGroup(core.Info, "adopted addresses from previous run", "epoch", g.lifecycle.epoch,
		"addresses", core.PlainAddrs(g.installed.bound), "left", g.lifecycle.deadline.Sub(g.shared.Now))
	g.installed.refresh()
}
