package groups

import (
	"cmp"
	"strings"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// This file decides whether this host may hold a group.

// A fault is the reason why this host could not hold a group lately.
type fault struct {
	why   election.Unfit
	err   error // the error behind it; nil if there is none
	until election.Instant
	again election.Instant // when this host tries again, if it still is the owner
}

// failed makes the host unfit for the group for a while. err is the error behind that, if there is one.
func (g *group) failed(why election.Unfit, err error, wait time.Duration) {
	until := g.Now.Add(wait)
	g.fault = fault{why, err, until, until}
	g.AskSoon()
}

// wants reports whether this node should try to hold the group, and if not, why.
func (g *situation) wants() (string, bool) {
	switch {
	case g.gone:
		return core.ReasonDeleted, false
	case !g.owns():
		return g.assigned().Reason.String(), false
	case g.heldOn():
		return "held-on", false
	case !g.groups.mayBegin():
		return "starting", false
	case g.outdated() && !g.awaitsNext():
		return "stale", false
	case g.LettingGo:
		return "shutdown", false
	}
	if u := g.unfit(); u != 0 && u != election.UnfitConflict {
		return u.String(), false
	}
	if g.Unfenced && len(g.ails()) > 0 { // nobody names another owner here, so this host lets go by itself
		return election.UnfitCheck.String(), false
	}
	return "", true
}

// awaitsNext reports whether a group that has a newer owner stays open until this node knows which one: only behind that can its open
// connections go on. That is safe as long as voters have confirmed the lease, because the next owner waits for their notes.
func (g *situation) awaitsNext() bool {
	return g.open() && g.def.KeepFor > 0 && g.permit.unproven == 0
}

// heldOn reports whether another node may still hold one of the addresses that this group has open or would open, without proof.
// Addresses that have yet to join an open group do not matter.
func (g *situation) heldOn() bool {
	if !g.open() {
		return len(g.permit.awaits) > 0
	}
	return g.permit.heldOn(slicesx.Minus(g.bound, g.joining.at))
}

// owns reports whether the applied state names this node as the owner. If it names another one, this node lets go at once, and
// does not wait for the end of the lease.
//
//quorate:rule shut-when-named-away
func (g *situation) owns() bool {
	return g.State.Assignments[g.def.Name].Owner == g.Self.ID
}

// mayInherit reports whether an earlier process may have left the group open.
func (g *situation) mayInherit() bool { return g.groups.Past.MayInherit(*g.def) }

// unfit returns the reason why this host cannot hold the group now, or zero if it can.
func (g *situation) unfit() election.Unfit {
	switch {
	case g.Now < g.groups.handOff:
		return election.UnfitReleased
	case g.groups.uncovered(), g.StandsBack(), g.permit.tooLong():
		return election.UnfitKernel
	case !g.open() && g.groups.Guard.Unfit(*g.def) != 0:
		return g.groups.Guard.Unfit(*g.def)
	case !g.resolved.known && !g.resolved.fresh:
		return election.UnfitNoDevice
	case g.deadLink() != "":
		return election.UnfitNoCarrier
	case g.Now < g.fault.until:
		return g.fault.why
	}
	return 0
}

// cause explains that reason to people. It is empty if there is none.
func (g *situation) cause() string {
	u := g.unfit()
	switch {
	case u == 0:
		return strings.Join(g.ails(), "; ")
	case g.StandsBack():
		return g.Younger.Error()
	case g.groups.uncovered():
		return g.Bare.Error()
	case !g.open() && u == g.groups.Guard.Unfit(*g.def):
		return g.groups.Guard.TakenText(*g.def)
	case u == election.UnfitNoDevice && g.resolved.err != "":
		return g.resolved.err
	case u == election.UnfitConflict && g.conflict.yes:
		return g.conflict.String()
	case u == g.fault.why && g.fault.err != nil:
		return g.fault.err.Error()
	}
	def := *g.def
	def.Interface = cmp.Or(g.deadLink(), def.Interface)
	return core.InWords(u, def)
}

// fitness returns what this node tells the others about itself and the group: why it cannot hold the group or should not be
// chosen, and what is added to its priority.
func (g *situation) fitness() (election.Unfit, int16) {
	u, k := g.unfit(), g.condition()
	if u == 0 && (g.vrrpFacts().HandsOn() || len(k.failing) > 0 || len(k.pending) > 0 && !g.open() && !g.mayInherit()) {
		u = election.UnfitCheck
	}
	if u == 0 {
		u = g.groups.LANs.Unfit(g.def)
	}
	return u, int16(k.adjust)
}

// ails returns the reasons why this node should not be chosen for the group.
func (g *situation) ails() []string {
	k := g.condition()
	why := k.failing
	if g.vrrpFacts().HandsOn() {
		why = append(why, g.vrrpFacts().MuteProblem())
	}
	if problem := g.groups.LANs.Problem(g.def); problem != "" {
		why = append(why, problem)
	}
	if g.open() {
		return why
	}
	return append(why, k.pending...)
}

// deadLink names a device of the group that cannot carry anything. It is empty if there is none.
func (g *situation) deadLink() string {
	for _, p := range g.resolved.at {
		if down, _ := g.groups.Down(p.Link); down {
			return p.Link
		}
	}
	return ""
}

// mayBegin reports whether everything that an earlier process left on the host is gone, except for what groups keep. Until then
// this node asks for nothing.
//
//quorate:rule sweep-first
func (h *Groups) mayBegin() bool { return h.Past.Swept }

// uncovered reports whether a device has no fence. Such a device would answer for any address that is on the host.
//
//quorate:rule fence-everywhere
func (h *Groups) uncovered() bool { return h.Bare != nil }

// fitnessChanged tells the other nodes and the leader's part of this one at once that this host can hold other groups than
// before.
func (h *Groups) fitnessChanged() {
	h.AskSoon()
	h.TouchAll()
	h.duties.Decide()
}

// covered notes whether all devices have the fence. While one has none the node holds nothing, because that device could answer
// for an address whose lease is over.
func (h *Groups) covered(err error) {
	h.Trouble("a device is without the fence, and this node holds nothing until that is mended", err)
	if (err == nil) != (h.Bare == nil) {
		h.Bare = err
		h.Past.DropUnfit()
		h.fitnessChanged()
	}
}

// standBack lets go of everything, including what an earlier process left. If err is nil, this cluster goes on again.
func (h *Groups) standBack(err error) {
	h.Younger = err
	for _, g := range h.all() {
		g.resolved.free = false // the other cluster may have the addresses
	}
	if err == nil {
		h.Say(core.Warn, "two clusters of one name and key stood back for each other, and this one goes on")
	} else {
		h.Say(core.Error, "this cluster stands back for another one of the same name and key; this node holds nothing any more", "error", err)
	}
	h.Past.DropUnfit()
	h.fitnessChanged()
}
