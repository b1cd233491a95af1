package groups

import (
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// swept is called when everything that an earlier process left is gone from the host, except for what groups keep. This process
// tells the voters so for all other groups.
func (h *Groups) onCleanupDone() {
	inherited := h.PreviousRun.Finish()
	for _, g := range h.all() {
		g.MarkDirty()
		if leftovers := inherited[g.name]; len(leftovers) > 0 {
			g.adopt(leftovers)
		} else {
			g.enterPhase(closing, h.Now)
			g.removal = removal{goneAt: h.Now}
		}
	}
}

// adopt opens the group with what an earlier process left of it. If anything forbids that (another owner, another device), the
// group is shut like any other open group.
func (g *group) adopt(leftovers []core.InheritedAddr) {
	g.openUntil(core.InheritedDeadline(leftovers))
	var addrs []vipctl.Address
	for _, l := range leftovers {
		addrs = append(addrs, l.Addr)
	}
	g.markInstalling(addrs)
	g.groups.groupTable.byAddr = nil
	g.inherited = true
	g.reconcile.nextRefreshAt = g.Now.Add(refreshInterval)
	g.resolved.conflictFree = true
	if !g.resolved.known || !core.InheritedInPlace(g.resolved.addrs, leftovers) {
		g.closeGroup("device-changed")
		return
	}
	g.bound = g.resolved.addrs
	g.RenewSoon()
	g.LogForGroup(core.Info, "the addresses are kept that an earlier life of the daemon held", "epoch", g.epoch,
		"addresses", core.PlainAddrs(g.bound), "left", g.deadline.Sub(g.Now))
	g.refresh()
}
