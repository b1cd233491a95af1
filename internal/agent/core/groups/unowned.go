package groups

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/service"
	"github.com/quorate/quorate/internal/eligibility"
)

// This file keeps a service running after when_all_fail: release has left its group without an owner,
// if an owner-only health check has never passed. The service may be in a long recovery, which would
// never finish if every attempt ended with a stop.
//
// The VIPs and the lease are released as usual. Only the stop hook is postponed, and only while this node
// knows that no other host runs the service. If the health checks pass meanwhile, the node is eligible,
// and takes the group back without a start hook.

// An unownedService is a service that runs although this node has released its group.
type unownedService struct {
	epoch        uint64 // the assignment under which the service last had the group; zero if there is none
	since, until election.Instant
}

func (u *unownedService) isRunning() bool { return u.epoch != 0 }

// maybeKeepService is called before an open group is released.
func (g *group) maybeKeepService() {
	s := &g.ownerChecks
	isStillStarting := s.isFailing && s.failure.Cause == service.NeverPassed && g.startHook() != ""
	if !isStillStarting || g.def.WhenAllFail != fsm.AllFailRelease || g.lifecycle.phase != active || g.unowned.isRunning() {
		return
	}
	next := g.backoff.After(s.failure)
	g.unowned = unownedService{epoch: s.failure.Epoch, since: g.shared.Now, until: next.End(false)}
	if !g.mayKeepService() {
		g.unowned = unownedService{}
		return
	}
	g.recordFailure(s.failure)
	g.LogForGroup(core.Info, "leaving the service running without its VIPs, because it may still be starting")
	s.isFailing = false
	s.lastFailedAt = 0
}

// updateUnownedService queues the postponed stop hook when it is due, and forgets an unowned service
// whose group is served again.
func (g *group) updateUnownedService() {
	switch {
	case !g.unowned.isRunning():
	case g.lifecycle.phase == active && g.lifecycle.since >= g.unowned.since:
		g.unowned = unownedService{}
	case g.lifecycle.isOpen(): // the VIPs are about to go down, or to come up
	case g.mayKeepService():
		g.WakeAt(g.unowned.until)
	default:
		g.unowned = unownedService{}
		g.service.Enter(core.HookInput{
			Hook:      core.HookFault,
			Epoch:     g.assignment().Epoch,
			Reason:    election.UnfitCheckFailed.String(),
			Addresses: g.def.Addresses,
		})
	}
}

// mustStopUnownedService reports whether the group must not open before the postponed stop hook is queued.
func (g *group) mustStopUnownedService() bool { return g.unowned.isRunning() && !g.mayKeepService() }

// mayKeepService reports whether the stop hook of an unowned service may be postponed any further.
//
//quorate:rule keep-service-only-without-owner
func (g *group) mayKeepService() bool {
	u := &g.unowned
	if g.shared.Now >= u.until || !g.couldTakeGroupBack() || g.mayServiceRunElsewhere() {
		return false
	}
	current := g.assignment()
	if current.Epoch == u.epoch { // a voter knows of the next assignment, which this node is about to apply
		return g.lifecycle.isStale() && g.shared.Since(u.since) < g.shared.Lease
	}
	release, known := g.shared.State.NextOwnerChange(g.name, u.epoch)
	if !known || release.From != g.shared.Self.ID || !release.To.IsZero() {
		return false
	}
	next, isAssigned := g.shared.State.NextOwnerChange(g.name, release.Index)
	// An assignment before the health checks pass calls for a new attempt.
	return !isAssigned || next.Index == current.Epoch && g.isOwner() && g.ownerChecks.healthySince != 0
}

// couldTakeGroupBack reports whether only health checks keep this node from holding the group.
func (g *group) couldTakeGroupBack() bool {
	isLeaving := g.shared.Stopping || g.lifecycle.deleted || len(g.ownerOnlyChecks()) == 0
	return !isLeaving && g.ineligibleReason() == 0 && eligibility.IsAllowed(g.shared.State, g.shared.Self, g.def)
}

// mayServiceRunElsewhere reports whether another host may have the group without this node having applied
// an assignment that says so.
func (g *group) mayServiceRunElsewhere() bool {
	if !g.shared.HasQuorum() || g.shared.DiskErr != nil || g.shared.Now < g.vrrp.ExternalActiveUntil() {
		return true
	}
	return g.shared.AnyOtherNode(func(n fsm.Node) bool {
		r := g.shared.Peer(n.ID).Groups[g.name]
		return r.Epoch > g.unowned.epoch && r.RequestsLease()
	})
}
