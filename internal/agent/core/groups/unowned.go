package groups

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/service"
	"github.com/quorate/quorate/internal/agent/core/vrouter"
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
	*groupEnv
	service *service.Machine
	vrrp    *vrouter.Set
	host    unownedServiceHost

	epoch        uint64 // the assignment under which the service last had the group; zero if there is none
	since, until election.Instant
}

// An unownedServiceHost tells whether this node could take the group back. The answers depend on the
// health checks, which in turn depend on whether the service is unowned.
type unownedServiceHost interface {
	isEligible() bool
	passesOwnerChecks() bool
}

func (g *group) isEligible() bool        { return g.eligibility.ineligibleReason() == 0 }
func (g *group) passesOwnerChecks() bool { return g.ownerChecks.allPass() }

func (u *unownedService) isRunning() bool { return u.epoch != 0 }

// maybeKeepService is called before an open group is released.
func (g *group) maybeKeepService() {
	if !g.ownerChecks.mayStillBeStarting() || g.def.WhenAllFail != fsm.AllFailRelease || g.lifecycle.phase != active {
		return
	}
	failure := g.ownerChecks.failure
	if began := g.unowned.begin(failure.Epoch, g.backoff.endsAtAfter(failure)); began {
		g.ownerChecks.backOffNow()
		g.LogForGroup(core.Info, "leaving the service running without its VIPs, because it may still be starting")
	}
}

// begin postpones the stop hook of the service that has the group under the given epoch. It returns
// false if the hook is already postponed, or must not be.
func (u *unownedService) begin(epoch uint64, until election.Instant) bool {
	if u.isRunning() {
		return false
	}
	u.epoch = epoch
	u.since = u.shared.Now
	u.until = until
	if !u.mayContinue() {
		u.forget()
		return false
	}
	return true
}

func (u *unownedService) forget() { u.epoch = 0 }

// update queues the postponed stop hook when it is due, and forgets an unowned service
// whose group is served again.
func (u *unownedService) update() {
	switch {
	case !u.isRunning():
	case u.lifecycle.phase == active && u.lifecycle.since >= u.since:
		u.forget()
	case u.lifecycle.isOpen(): // the VIPs are about to go down, or to come up
	case u.mayContinue():
		u.WakeAt(u.until)
	default:
		u.forget()
		u.service.Enter(core.HookInput{
			Hook:      core.HookFault,
			Epoch:     u.assignment().Epoch,
			Reason:    election.UnfitCheckFailed.String(),
			Addresses: u.def.Addresses,
		})
	}
}

// mustStop reports whether the group must not open before the postponed stop hook is queued.
func (u *unownedService) mustStop() bool { return u.isRunning() && !u.mayContinue() }

// mayContinue reports whether the stop hook of an unowned service may be postponed any further.
//
//quorate:rule keep-service-only-without-owner
func (u *unownedService) mayContinue() bool {
	if u.shared.Now >= u.until || !u.couldTakeGroupBack() || u.mayRunElsewhere() {
		return false
	}
	current := u.assignment()
	if current.Epoch == u.epoch { // a voter knows of the next assignment, which this node is about to apply
		return u.lifecycle.isStale() && u.shared.Since(u.since) < u.shared.Lease
	}
	release, known := u.shared.State.NextOwnerChange(u.name, u.epoch)
	if !known || release.From != u.shared.Self.ID || !release.To.IsZero() {
		return false
	}
	next, isAssigned := u.shared.State.NextOwnerChange(u.name, release.Index)
	// An assignment before the health checks pass calls for a new attempt.
	return !isAssigned || next.Index == current.Epoch && u.isOwner() && u.host.passesOwnerChecks()
}

// couldTakeGroupBack reports whether only health checks keep this node from holding the group.
func (u *unownedService) couldTakeGroupBack() bool {
	isLeaving := u.shared.Stopping || u.lifecycle.deleted || len(u.ownerOnlyChecks()) == 0
	return !isLeaving && u.host.isEligible() && eligibility.IsAllowed(u.shared.State, u.shared.Self, u.def)
}

// mayRunElsewhere reports whether another host may have the group without this node having applied
// an assignment that says so.
func (u *unownedService) mayRunElsewhere() bool {
	if !u.shared.HasQuorum() || u.shared.DiskErr != nil || u.vrrp.IsExternalActive(u.shared.Now) {
		return true
	}
	return u.shared.AnyOtherNode(func(n fsm.Node) bool {
		r := u.shared.Peer(n.ID).Groups[u.name]
		return r.Epoch > u.epoch && r.RequestsLease()
	})
}
