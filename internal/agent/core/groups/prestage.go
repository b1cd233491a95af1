package groups

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// A prestageState describes a group whose addresses are installed while it still waits for the
// voters' lease records of the previous owner to expire. The fence is closed, so the host does not
// serve the addresses yet. When the records expire, a single fence write opens the whole group,
// even if it has a thousand addresses.
//
// While the addresses are installed, packets that this host sends to them are delivered locally. A
// group is therefore prestaged only after the previous owner's lease has expired, when no node can
// be serving it. See election.NoteOutlasts.
type prestageState struct {
	gen       uint64           // generation of the core.Ensure; zero if the group is not prestaged
	installed bool             // the installation has completed
	until     election.Instant // when to remove the group unless it is open or about to open
}

// maybePrestage installs the group behind the closed fence if the voters' replies show that it is
// about to open. If the previous owner was lost, maybePrestage does not wait for replies, because
// the leader has already waited for that owner's lease to expire.
//
// Prestaging without replies happens only once per epoch, because the voters may have a longer
// lease record. It is also skipped if the group was already open here in this epoch, because a new
// owner may then be about to start.
func (g *group) maybePrestage() {
	start, known := g.lease.earliestStart()
	g.WakeAt(start)
	margin := election.NoteOutlasts(g.shared.Lease, g.shared.Grace)
	from := start.Add(-margin)
	ownerLost := g.assignment().Reason == fsm.ReasonLost && g.installed.prestagedEpoch != g.lifecycle.epoch && g.lifecycle.confirmedEpoch != g.lifecycle.epoch
	if g.installed.prestaged.gen != 0 || g.isAddressInUse() || !g.canPrestage() {
		return
	}
	if !known && !ownerLost {
		return
	}
	if known {
		g.wakeIfFuture(from)
		if g.shared.Now < from {
			return
		}
	}
	// The group has no deadline, so this closes the fence first.
	g.install()
	// Leaves time to repeat a lost renewal.
	until := g.shared.Now.Add(margin + g.shared.RenewInterval)
	g.installed.prestaged, g.installed.prestagedEpoch = prestageState{gen: g.installed.gen, until: until}, g.lifecycle.epoch
	g.WakeAt(until)
}

// canPrestage reports whether lease records are the only obstacle to opening the group, and a
// closed fence is enough to keep the host from serving it. Two kinds of group are excluded. With
// on_quorum_loss: hold, the previous owner may keep serving after its lease. With a virtual MAC
// address, the VMAC interface may only be up on the host that serves the group.
func (g *group) canPrestage() bool {
	return g.shared.IsFenced() && !g.def.VMAC && !holdsOnQuorumLoss(g.def) && g.vrrpBlockReason() == "" && !g.needsProbe()
}

// shouldStayPrestaged reports whether the group is still expected to open soon with exactly the
// prestaged resources.
func (g *group) shouldStayPrestaged() bool {
	start, known := g.lease.earliestStart()
	soon := g.shared.Now < g.installed.prestaged.until || known && start.Sub(g.shared.Now) <= election.NoteOutlasts(g.shared.Lease, g.shared.Grace)
	if !soon || g.shared.Now < g.fault.until {
		return false
	}
	if !g.resolved.known || !g.canPrestage() {
		return false
	}
	return slices.Equal(g.installed.bound, g.resolved.addrs) &&
		slices.Equal(g.installed.routesAndRules, routesAndRulesFor(g.def, g.resolved.addrs))
}

// cancelPrestage removes the group's prestaged resources, if there are any.
func (g *group) cancelPrestage() {
	if g.installed.prestaged.gen != 0 {
		g.LogForGroup(core.Debug, "the group is not opened after all, and is taken off this host", "epoch", g.lifecycle.epoch)
		g.purge(g.installed.bound)
	}
}

// UpcomingAddrs returns the group's addresses if only the previous owner keeps it from opening
// here, and nil otherwise. It also returns nil once the group has waited for a whole lease: the
// previous owner then appears to be still serving, and clients should be routed there.
func (g *group) UpcomingAddrs() []vipctl.Address {
	until := g.lifecycle.since.Add(g.shared.Lease)
	_, wants := g.shouldHold()
	if g.lifecycle.phase != waiting || !wants || g.shared.Now >= until {
		return nil
	}
	if g.shared.Now < g.fault.until || !g.resolved.known || g.isAddressInUse() || !g.canPrestage() {
		return nil
	}
	g.WakeAt(until)
	return g.resolved.addrs
}
