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
func (h *Groups) Gauge() {
	if h.queues.None() && !h.queued {
		return
	}
	h.queued = false
	before := h.StatedGrace()
	for _, g := range h.all() {
		was, wait := g.permit.queue, g.waits(g.resolved.at, g.bound, g.leaving.At)
		if g.permit.gauge(wait) && g.deadline > h.Now { // otherwise this step shuts it
			g.writeDeadline(g.bound)
		}
		h.queued = h.queued || wait.For > 0
		if wait != was && g.permit.tooLong() {
			g.Say(core.Error, "a queue of this host holds frames back for longer than the cluster lets a lease be; the group is not held here",
				"device", wait.Device, "queue", wait.Kind, "for", wait.For, "bound", h.State.Document.MaxHold-h.Lease)
			h.fitnessChanged()
		} else if wait.For < was.For {
			g.Touch()
		}
	}
	if now := h.StatedGrace(); now != before {
		h.Say(core.Info, "frames can wait for another time in queues below the fence; who takes over from this node waits for them", "grace", now, "was", before)
	}
}

// waits returns how long frames of the group can wait that has addresses there. What leaves from an address that routers lead to
// takes whichever device the host's routes name, and not the one that has the address. That counts until the group is gone, even if
// the document no longer says that routers lead to it.
//
//quorate:rule queue-of-routes
func (g *group) waits(places ...[]vipctl.Address) vipctl.Wait {
	if g.def.Routed() || g.phase == closing && g.removal.routed {
		return g.groups.queues.WaitAnywhere(g.Now)
	}
	return g.waitsAt(places)
}

// waitsAt returns the longest wait of frames that leave by the devices of these addresses.
func (g *group) waitsAt(places [][]vipctl.Address) (longest vipctl.Wait) {
	for _, at := range places {
		for _, p := range at {
			if w := g.groups.queues.Wait(g.Now, p.Link); w.For > longest.For {
				longest = w
			}
		}
	}
	return longest
}

// drain makes the host watch how the queues send what passed the fence before that was shut. There is no need if the queues are
// emptied as fast as the device takes frames.
func (g *group) drain(r *removal) {
	if wait := g.permit.queue.For; wait > election.GraceBPF {
		var links []string
		for _, p := range r.At {
			links = append(links, p.Link)
		}
		if g.def.Routed() {
			links = g.groups.queues.Links()
		}
		slices.Sort(links)
		g.Do(core.Drain{Group: g.name, Gen: r.gen, Links: slices.Compact(links), For: wait})
	}
}

// drained notes that the queues have sent everything that they held when the fence was shut.
func (h *Groups) drained(ev core.Drained) {
	g := h.byName[ev.Group]
	if g == nil {
		return
	}
	for _, r := range []*removal{&g.removal, &g.leaving} {
		if r.gen == ev.Gen {
			r.drainedAt = h.Now
			g.Touch()
		}
	}
}
