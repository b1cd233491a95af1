package groups

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// An early describes a group that is on this host while it still waits for the end of the voters' notes about its last owner. The
// fence is shut, so the host answers nobody. When the notes are over, one write opens all of the group, even if that has a
// thousand addresses.
//
// While the addresses are there, packets that this host itself sends to them do not leave the host. So the group is only put
// there when the lease of the last owner is over too and nobody can answer: see election.NoteOutlasts.
type prestageState struct {
	gen       uint64           // the number of its Have; zero if nothing of the group is there
	installed bool             // the whole group is there
	until     election.Instant // then it is removed, unless the group is open or about to be
}

// putEarly puts the group on this host if it is about to be opened. The answers of the voters say when that is. If the last owner
// was lost, there is no need to wait for answers, because the leader has waited for the end of the lease.
//
// It does so once in an epoch, because the voters may know of a longer note. It does not do so if the group was open here in this
// epoch, because then its next owner may begin.
func (g *group) maybePrestage() {
	start, known := g.lease.earliestStart()
	g.WakeAt(start)
	margin := election.NoteOutlasts(g.Lease, g.Grace)
	from := start.Add(-margin)
	ownerLost := g.assignment().Reason == fsm.ReasonLost && g.prestagedEpoch != g.epoch && g.confirmedEpoch != g.epoch
	if g.prestaged.gen != 0 || g.isAddressInUse() || !g.canPrestage() || !known && !ownerLost || known && g.wakeIfFuture(from) {
		return
	}
	g.install()                                  // the group has no deadline, so this shuts the fence first
	until := g.Now.Add(margin + g.RenewInterval) // by then a lost question was asked again
	g.prestaged, g.prestagedEpoch = prestageState{gen: g.gen, until: until}, g.epoch
	g.WakeAt(until)
}

// mayBeEarly reports whether only the notes keep the group from being opened, and whether a shut fence keeps the host from
// answering. With on_quorum_loss: hold the last owner may answer after its lease. The device for a virtual MAC address is only
// set up on the host that speaks by it.
func (g *groupView) canPrestage() bool {
	return g.IsFenced() && !g.def.VMAC && !holdsOnQuorumLoss(g.def) && g.vrrpBlockReason() == "" && !g.needsProbe()
}

// mayStandEarly reports whether what is on the host is still what has to be opened soon.
func (g *group) shouldStayPrestaged() bool {
	g.wakeIfFuture(g.prestaged.until)
	start, known := g.lease.earliestStart()
	soon := g.Now < g.prestaged.until || known && start.Sub(g.Now) <= election.NoteOutlasts(g.Lease, g.Grace)
	return soon && g.fault.until <= g.Now && g.resolved.known && g.canPrestage() &&
		slices.Equal(g.bound, g.resolved.addrs) && slices.Equal(g.routesAndRules, routesAndRulesFor(g.def, g.resolved.addrs))
}

// withdraw removes what was put on the host early.
func (g *group) cancelPrestage() {
	if g.prestaged.gen != 0 {
		g.LogForGroup(core.Debug, "the group is not opened after all, and is taken off this host", "epoch", g.epoch)
		g.purge(g.bound)
	}
}

// Soon returns the addresses of a group that only its last owner keeps from being opened here. After a lease that owner seems to go
// on, and clients had better be led there.
func (g *groupView) UpcomingAddrs() []vipctl.Address {
	until := g.since.Add(g.Lease)
	_, wants := g.shouldHold()
	if g.phase != waiting || !wants || g.Now >= until || g.fault.until > g.Now || !g.resolved.known || g.isAddressInUse() || !g.canPrestage() {
		return nil
	}
	g.WakeAt(until)
	return g.resolved.addrs
}
