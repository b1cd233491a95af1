package groups

import (
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// This file accounts for the transmit queues that frames enter after the fence. A frame that passes
// the fence just before the lease deadline or a planned release leaves the host only when its queue
// sends it, and the voters must wait for that time too.

// UpdateQueueDelays recomputes how long each group's frames can wait in transmit queues. It runs
// first in each step, because the configuration, an interface or a queueing discipline may have
// changed.
func (gs *Groups) UpdateQueueDelays() {
	if gs.queues.IsEmpty() && !gs.hasSlowQueue {
		return
	}
	gs.hasSlowQueue = false
	before := gs.GracePeriod()
	for _, g := range gs.table.all() {
		prev := g.lease.queueDelay
		wait := g.maxQueueDelay(g.resolved.addrs, g.installed.bound, g.change.leaving.Addrs)
		moved := g.lease.setQueueDelay(wait)
		// A longer queue delay shortens the lease deadline. If the new deadline has already passed,
		// do not write it: the group is about to be released anyway.
		if moved && g.lifecycle.deadline > gs.shared.Now {
			g.fence.writeDeadline(g.installed.bound)
		}
		gs.hasSlowQueue = gs.hasSlowQueue || wait.For > 0
		if wait != prev && g.lease.isQueueDelayTooLong() {
			g.LogForGroup(core.Error, "a transmit queue on this host can delay frames for longer than the maximum "+
				"lease; this node cannot hold the group",
				"device", wait.Device, "queue", wait.Kind, "for", wait.For,
				"bound", gs.shared.State.Document.MaxHold-gs.shared.Lease)
			gs.OnEligibilityChanged()
		} else if wait.For < prev.For {
			g.MarkDirty()
		}
	}
	if after := gs.GracePeriod(); after != before {
		gs.shared.Log(core.Info,
			"transmit queue delay changed; adjusting the grace period that the next owner waits for",
			"grace", after, "was", before)
	}
}

// maxQueueDelay returns how long frames sent from the given addresses can be queued. Traffic from a
// VIP that is announced by BGP leaves through whichever interface the routing table selects, not
// the one that has the address, so the queues of all interfaces count. That applies until the group
// is removed, even if the configuration no longer announces it by BGP.
//
//quorate:rule routed-vip-counts-all-queues
func (g *group) maxQueueDelay(addrLists ...[]vipctl.Address) vipctl.EgressQueueDelay {
	if g.def.UsesBGP() || g.lifecycle.phase == closing && g.installed.removal.routed {
		return g.groups.queues.MaxDelay(g.shared.Now)
	}
	return g.maxLinkQueueDelay(addrLists)
}

// maxLinkQueueDelay returns the longest queue delay among the interfaces of the given addresses.
func (g *group) maxLinkQueueDelay(addrLists [][]vipctl.Address) (longest vipctl.EgressQueueDelay) {
	for _, addrs := range addrLists {
		for _, p := range addrs {
			if w := g.groups.queues.Delay(g.shared.Now, p.Link); w.For > longest.For {
				longest = w
			}
		}
	}
	return longest
}

// onQueuesFlushed records that the transmit queues have sent all frames that they held when the
// addresses were blocked.
func (gs *Groups) onQueuesFlushed(ev core.QueuesDrained) {
	g := gs.table.byName[ev.Group]
	if g == nil {
		return
	}
	g.installed.removal.onQueuesDrained(&g.groupEnv, ev)
	g.change.leaving.onQueuesDrained(&g.groupEnv, ev)
}
