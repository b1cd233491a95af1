package groups

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// What follows counts with the queues below the fence. A frame that passed it just before the deadline, or before a planned shut,
// leaves the host when they let it, and the voters have to wait for that too.

// Gauge finds out how long frames of each group can wait in queues. This comes first in each step, because a document, a device
// or a queueing discipline may have changed.
func (h *Groups) UpdateQueueDelays() {
	if h.queues.IsEmpty() && !h.hasSlowQueue {
		return
	}
	h.hasSlowQueue = false
	before := h.GracePeriod()
	for _, g := range h.all() {
		prev, wait := g.lease.queueDelay, g.maxQueueDelay(g.resolved.addrs, g.bound, g.leaving.Addrs)
		if g.lease.setQueueDelay(wait) && g.deadline > h.Now { // otherwise this step shuts it
			g.writeDeadline(g.bound)
		}
		h.hasSlowQueue = h.hasSlowQueue || wait.For > 0
		if wait != prev && g.lease.isQueueDelayTooLong() {
			g.LogForGroup(core.Error, "a queue of this host holds frames back for longer than the cluster lets a lease be; the group is not held here",
				"device", wait.Device, "queue", wait.Kind, "for", wait.For, "bound", h.State.Document.MaxHold-h.Lease)
			h.onEligibilityChanged()
		} else if wait.For < prev.For {
			g.MarkDirty()
		}
	}
	if after := h.GracePeriod(); after != before {
		h.Log(core.Info, "frames can wait for another time in queues below the fence; who takes over from this node waits for them", "grace", after, "was", before)
	}
}

// waits returns how long frames of the group can wait that has addresses there. What leaves from an address that routers lead to
// takes whichever device the host's routes name, and not the one that has the address. That counts until the group is gone, even if
// the document no longer says that routers lead to it.
//
//quorate:rule queue-of-routes
func (g *group) maxQueueDelay(addrLists ...[]vipctl.Address) vipctl.Wait {
	if g.def.Routed() || g.phase == closing && g.removal.routed {
		return g.groups.queues.MaxDelay(g.Now)
	}
	return g.maxLinkQueueDelay(addrLists)
}

// waitsAt returns the longest wait of frames that leave by the devices of these addresses.
func (g *group) maxLinkQueueDelay(addrLists [][]vipctl.Address) (longest vipctl.Wait) {
	for _, addrs := range addrLists {
		for _, p := range addrs {
			if w := g.groups.queues.Delay(g.Now, p.Link); w.For > longest.For {
				longest = w
			}
		}
	}
	return longest
}

// drain makes the host watch how the queues send what passed the fence before that was shut. There is no need if the queues are
// emptied as fast as the device takes frames.
func (g *group) watchQueuesFlush(r *removal) {
	if wait := g.lease.queueDelay.For; wait > election.GraceBPF {
		var links []string
		for _, p := range r.Addrs {
			links = append(links, p.Link)
		}
		if g.def.Routed() {
			links = g.groups.queues.Links()
		}
		slices.Sort(links)
		g.Emit(core.DrainQueues{Group: g.name, Gen: r.gen, Links: slices.Compact(links), Timeout: wait})
	}
}

// drained notes that the queues have sent everything that they held when the fence was shut.
func (h *Groups) onQueuesFlushed(ev core.QueuesDrained) {
	g := h.byName[ev.Group]
	if g == nil {
		return
	}
	for _, r := range []*removal{&g.removal, &g.leaving} {
		if r.gen == ev.Gen {
			r.drainedAt = h.Now
			g.MarkDirty()
		}
	}
}
