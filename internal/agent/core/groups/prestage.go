package groups

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// A prestageState describes a group that is prestaged: its addresses are installed in advance,
// while the voters still make this node wait out the previous owner's lease and grace period. The
// fence blocks the addresses meanwhile. When the wait ends, a single fence write unblocks the whole
// group, even if it has a thousand addresses.
//
// While the addresses are installed, packets that this host sends to them are delivered locally. A
// group is therefore prestaged only after the previous owner's lease has expired, when no node can
// be serving it. See election.LeaseRecordMargin.
type prestageState struct {
	// ID of the core.Ensure request that installs the VIPs in advance of a takeover; zero if there
	// is none.
	gen       uint64
	installed bool // the installation has completed
	// When to remove the addresses that were installed ahead of a takeover, unless the takeover is
	// done or imminent by then.
	until election.Instant
}

// maybePrestage installs the group's addresses in advance, with their traffic blocked, if the
// voters' replies show that this node's lease is about to start. If the previous owner was lost,
// maybePrestage does not wait for replies, because the leader has already waited for that owner's
// lease to expire.
//
// Installing without replies happens only once per assignment, because the voters might have
// recorded a longer lease. It is also skipped if this node has already served the group under this
// assignment, because a new owner might then be about to start.
func (g *group) maybePrestage() {
	start, known := g.lease.earliestStart()
	g.WakeAt(start)
	margin := election.LeaseRecordMargin(g.shared.Lease, g.shared.Grace)
	from := start.Add(-margin)
	ownerLost := g.assignment().Reason == fsm.ReasonLost && g.installed.prestagedEpoch != g.lifecycle.epoch &&
		g.lifecycle.confirmedEpoch != g.lifecycle.epoch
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
	if admitted := g.groups.admitStart(g); !admitted {
		return
	}
	// The group has no lease deadline yet, so install blocks the addresses before adding them.
	g.install()
	// Keep the addresses for one extra RenewInterval, so that a lost lease renewal can be repeated.
	until := g.shared.Now.Add(margin + g.shared.RenewInterval)
	g.installed.prestaged = prestageState{gen: g.installed.gen, until: until}
	g.installed.prestagedEpoch = g.lifecycle.epoch
	g.WakeAt(until)
}

// canPrestage reports whether the group's addresses can be installed in advance of a takeover. The
// previous owner's lease must be the only obstacle to serving the group, and the fence must be
// enough to keep the host from serving it early. Three kinds of group are excluded. With
// on_quorum_loss: hold, the previous owner might keep serving after its lease. With a virtual MAC
// address, the VMAC interface must be up only on the host that serves the group. With a before_active
// hook, the lease is not the last step.
func (g *group) canPrestage() bool {
	return g.shared.IsFenced() && !g.def.VMAC && !holdsOnQuorumLoss(g.def) && g.vrrp.blockReason() == "" &&
		!g.needsProbe() && !g.hasBeforeActive()
}

// shouldStayPrestaged reports whether this node still expects to serve the group soon, with exactly
// the resources that it installed in advance.
func (g *group) shouldStayPrestaged() bool {
	start, known := g.lease.earliestStart()
	soon := g.shared.Now < g.installed.prestaged.until ||
		known && start.Sub(g.shared.Now) <= election.LeaseRecordMargin(g.shared.Lease, g.shared.Grace)
	if !soon || g.shared.Now < g.eligibility.fault.until {
		return false
	}
	if !g.resolved.known || !g.canPrestage() {
		return false
	}
	return slices.Equal(g.installed.bound, g.resolved.addrs) &&
		slices.Equal(g.installed.routesAndRules, routesAndRulesFor(g.def, g.resolved.addrs))
}

// cancelPrestage removes any resources that were installed in advance of a takeover.
func (g *group) cancelPrestage() {
	if g.installed.prestaged.gen != 0 {
		g.LogForGroup(core.Debug, "takeover cancelled; removing the prestaged addresses", "epoch", g.lifecycle.epoch)
		g.purge(g.installed.bound)
	}
}

// UpcomingAddrs returns the group's addresses if this node is waiting only for the previous owner
// before it starts serving them, and nil otherwise. It also returns nil once the wait has lasted a
// whole lease: the previous owner then appears to be still serving, and clients should be routed
// there.
func (g *group) UpcomingAddrs() []vipctl.Address {
	until := g.lifecycle.since.Add(g.shared.Lease)
	_, wants := g.shouldHold()
	if g.lifecycle.phase != waiting || !wants || g.shared.Now >= until {
		return nil
	}
	if g.shared.Now < g.eligibility.fault.until || !g.resolved.known || g.isAddressInUse() || !g.canPrestage() {
		return nil
	}
	g.WakeAt(until)
	return g.resolved.addrs
}
