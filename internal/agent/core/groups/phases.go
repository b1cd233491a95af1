package groups

import (
	"github.com/quorate/quorate/internal/agent/core/announce"
	"github.com/quorate/quorate/internal/agent/core/history"
)

// This file is the state machine of a group. An arrow names the method that makes the transition.
//
//	idle ──advanceIdle──▶ waiting ──startProbe──▶ probing ──onProbeResult──▶ waiting
//	                         │
//	                         ├──openFence──▶ binding ──becomeActive──▶ active
//	                         │                  ▲
//	                         │                  │ advancePreparing
//	                         └──openFence──▶ preparing
//
//	preparing, binding, active ──closeGroup──▶ closing ──releaseLease──▶ idle
//	waiting, probing ──releaseLease──▶ idle
//	idle, waiting, probing ──purge──▶ closing     prestaged or stray addresses must be removed
//	idle ──onCleanupDone──▶ binding or closing    once, for what the previous run has left
//
// The transitions that open a group are in open.go and prepare.go, and those that close it in close.go.

// advance runs the group's state machine as far as it can go now, and schedules the next wake-up.
func (g *group) advance() {
	g.ownerChecks.update()
	g.backoff.update(g.unowned.isRunning())
	g.returnRequest.update()
	g.watchVacancy()
	g.eligibility.trackFaultCause()
	g.retryRepair()
	reason, wants := g.shouldHold()
	if g.shared.Standalone {
		g.routerView().SetRunning(wants)
	}
	switch g.lifecycle.phase {
	case idle:
		g.advanceIdle(wants)
	case waiting:
		g.advanceWaiting(wants)
	case probing:
		if !wants {
			g.releaseLease()
		}
	case preparing, binding, active:
		g.advanceOpen(reason, wants)
	case closing:
		g.advanceClosing()
	}
	if g.lifecycle.phase == idle || g.lifecycle.phase == waiting {
		g.announce(announce.OnPending)
	}
	g.relay.advance()
	g.wakeCompanions()
	if g.lifecycle.deleted && g.isFinished() {
		g.groups.remove(g)
	}
}

// advanceIdle begins to request the lease if this node should hold the group.
func (g *group) advanceIdle(wants bool) {
	g.wakeIfFuture(g.groups.manualReleaseUntil)
	g.wakeIfFuture(g.eligibility.fault.until)
	if wants {
		g.lifecycle.enterPhase(waiting, g.shared.Now)
		g.shared.RenewSoon()
		// Run the state machine again after the lease request is sent, for work that needs no
		// reply.
		g.MarkDirty()
	}
}

// advanceWaiting handles a group that this node is waiting to serve. It starts serving the group's
// VIPs as soon as the voters' replies, the VRRP routers and the address conflict probe allow it.
func (g *group) advanceWaiting(wants bool) {
	if g.prestage.isStarted() {
		if !wants {
			g.cancelPrestage()
			return
		}
		g.wakeIfFuture(g.prestage.until)
		if !g.shouldStayPrestaged() {
			g.cancelPrestage()
			return
		}
	}
	if !wants {
		g.releaseLease()
		return
	}
	g.wakeIfFuture(g.eligibility.fault.retryAt)
	if g.shared.Now < g.eligibility.fault.retryAt || !g.resolved.known {
		return
	}
	deadline, ok := g.lease.allowedDeadline()
	if !ok {
		g.maybePrestage()
		return
	}
	if g.isAddressInUse() || g.unowned.mustStop() {
		return
	}
	if g.vrrp.blockReason() != "" {
		g.vrrp.wakeWhenUnblocked()
		g.probeWhileBlocked()
		return
	}
	if g.health.delaysTakeover() {
		return
	}
	if g.needsProbe() {
		if admitted := g.groups.starts.admitProbe(); admitted {
			g.startProbe()
		}
		return
	}
	if !g.prestage.isStarted() {
		if admitted := g.groups.starts.admitStart(g); !admitted {
			return
		}
	}
	g.openFence(deadline)
}

// advanceOpen extends the lease deadline of a group that this node is serving, as far as the
// voters' replies allow. It stops serving the group when the lease expires or this node should no
// longer hold it.
func (g *group) advanceOpen(reason string, wants bool) {
	if !wants || g.handover.isStarted() {
		g.maybeKeepService()
		g.handOver(reason)
		return
	}
	if reason := g.vrrp.blockReason(); reason != "" {
		g.closeGroup(reason)
		return
	}
	g.extendDeadline()
	if g.shared.Now >= g.lifecycle.deadline {
		g.closeGroup(history.ReasonLeaseExpired)
		return
	}
	if g.lifecycle.phase == preparing {
		g.advancePreparing()
	}
	g.restartIfDue()
	if !g.lifecycle.isOpen() { // the service has failed
		return
	}
	if g.lifecycle.phase == binding && g.prestage.isComplete {
		g.becomeActive()
	}
	if g.lifecycle.phase == active {
		g.advanceAddressChange()
		g.defendClaimedVIPs()
		g.announce(announce.OnTick)
	}
	g.lease.wakeForExtension()
	g.fence.watchDeadline(g.installed.bound)
}

// advanceClosing releases the lease once the removal is complete, because this host can then no longer
// send frames from the group's addresses.
func (g *group) advanceClosing() {
	if done := g.installed.removal.advance(&g.groupEnv, g.lease.queueDelay.For); !done {
		return
	}
	g.groups.onAddrsRemoved(g.installed.bound)
	g.installed.setBound(nil)
	g.releaseLease()
	g.resetLingeringConnections() // the next owner may have been named during the removal
}

// isFinished reports whether the group has nothing left to do on this host: no addresses, connections
// or hooks, and no release to repeat.
func (g *group) isFinished() bool {
	return !g.lifecycle.isPresent() && g.hooks.isQuiet() && g.shared.Now > g.lease.repeatUntil
}
