package groups

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// A prestage describes a group that is prestaged: its addresses are installed in advance,
// while the voters still make this node wait out the previous owner's lease and grace period. The
// fence blocks the addresses meanwhile. When the wait ends, a single fence write unblocks the whole
// group, even if it has a thousand addresses.
//
// While the addresses are installed, packets that this host sends to them are delivered locally. A
// group is therefore prestaged only after the previous owner's lease has expired, when no node can
// be serving it. See election.LeaseRecordMargin.
type prestage struct {
	*groupEnv
	lease *groupLease

	// ID of the core.Ensure request that installs the VIPs in advance of a takeover; zero if there
	// is none.
	gen        uint64
	isComplete bool // the installation has completed
	// When to remove the addresses that were installed ahead of a takeover, unless the takeover is
	// done or imminent by then.
	until election.Instant
	// lastEpoch is the last assignment for which the group was prestaged.
	lastEpoch uint64
}

func (p *prestage) isStarted() bool { return p.gen != 0 }

// margin returns how long before the start of this node's lease the previous owner's has expired.
func (p *prestage) margin() time.Duration {
	return election.LeaseRecordMargin(p.shared.Lease, p.shared.Grace)
}

// beginAt returns from when the group may be prestaged, or false if that is not known yet. The
// arguments are the result of groupLease.earliestStart. If the previous owner was lost, the start need
// not be known, because the leader has already waited for that owner's lease to expire.
//
// Installing without replies happens only once per assignment, because the voters might have
// recorded a longer lease. It is also skipped if this node has already served the group under this
// assignment, because a new owner might then be about to start.
func (p *prestage) beginAt(leaseStart election.Instant, isStartKnown bool) (election.Instant, bool) {
	if isStartKnown {
		return leaseStart.Add(-p.margin()), true
	}
	isFirstAttempt := p.lastEpoch != p.lifecycle.epoch && p.lifecycle.confirmedEpoch != p.lifecycle.epoch
	return p.shared.Now, p.assignment().Reason == fsm.ReasonLost && isFirstAttempt
}

// begin records that the request with the given number installs the addresses.
func (p *prestage) begin(gen uint64) {
	p.gen = gen
	p.isComplete = false
	// Keep the addresses for one extra RenewInterval, so that a lost lease renewal can be repeated.
	p.until = p.shared.Now.Add(p.margin() + p.shared.RenewInterval)
	p.lastEpoch = p.lifecycle.epoch
	p.WakeAt(p.until)
}

func (p *prestage) onInstalled() { p.isComplete = true }

// isLeaseExpected reports whether this node's lease may still start soon.
func (p *prestage) isLeaseExpected() bool {
	start, known := p.lease.earliestStart()
	return p.shared.Now < p.until || known && start.Sub(p.shared.Now) <= p.margin()
}

// end is called when the group becomes active, or its addresses are removed again.
func (p *prestage) end() {
	p.gen = 0
	p.isComplete = false
	p.until = 0
}

// maybePrestage installs the group's addresses in advance, with their traffic blocked, if this node's
// lease is about to start.
func (g *group) maybePrestage() {
	start, isStartKnown := g.lease.earliestStart()
	g.WakeAt(start)
	from, known := g.prestage.beginAt(start, isStartKnown)
	if !known || g.prestage.isStarted() || g.isAddressInUse() || !g.canPrestage() {
		return
	}
	if g.shared.Now < from {
		g.WakeAt(from)
		return
	}
	if admitted := g.groups.starts.admitStart(g); !admitted {
		return
	}
	// The group has no lease deadline yet, so install blocks the addresses before adding them.
	g.install()
	g.prestage.begin(g.installed.gen)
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
	if !g.prestage.isLeaseExpected() || g.shared.Now < g.eligibility.fault.until {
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
	if g.prestage.isStarted() {
		g.LogForGroup(core.Debug, "takeover cancelled; removing the prestaged addresses", "epoch", g.lifecycle.epoch)
		g.purge(g.installed.bound)
	}
}
