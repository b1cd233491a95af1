package vrouter

import (
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vrrpcompat"
)

// This file decides whether an advert is the cluster's own. The source address does not settle
// that: after a rollback of a migration, keepalived advertises from the address of a node that is
// still a member. Silence does not settle it either, because a node that this one cannot reach may
// be serving the group. An advert therefore counts as external unless the daemon of a member at its
// source address can have sent it.
//
// This node may learn only later that a daemon can have sent an advert, for example when it applies
// the configuration that the sender already had. RetractOwnAdverts then undoes the advert's effects.

// A sentAdvert holds the fields of an advert that distinguish its possible senders.
type sentAdvert struct {
	From     netip.Addr // without a zone
	Priority vrrpcompat.Priority
	Interval vrrpcompat.Centis
}

// isOwnAdvert reports whether an advert that has just arrived comes from a daemon of this cluster.
//
//quorate:rule own-advert-needs-daemon
func (v View) isOwnAdvert(vr *VRouter, a sentAdvert) bool {
	if a.Priority == vrrpcompat.PriorityRelease {
		// Every router resigns with the same priority, so the previous advert identifies the sender.
		return a.From != vr.lastExternal.From && len(v.membersAt(a.From)) > 0
	}
	return v.isFromDaemon(vr, a) || slices.ContainsFunc(v.membersAt(a.From), v.runsWithOtherState)
}

// membersAt returns the other nodes whose daemons send adverts from the address.
func (v View) membersAt(from netip.Addr) (members []fsm.InstanceID) {
	for _, n := range v.Shared.Nodes() {
		if !sendsAdverts(v.Shared, n) {
			continue
		}
		if nodeSource(n) == from || slices.Contains(v.Shared.Peer(n.ID).Sources, from) {
			members = append(members, n.ID)
		}
	}
	return members
}

// runsWithOtherState reports whether a member's daemon is running, but is ahead of this node or
// behind it, and so may be using VRRP settings that this node does not know.
func (v View) runsWithOtherState(member fsm.InstanceID) bool {
	return v.Shared.ReceivesFrom(member) && v.Shared.Peer(member).LatestApplied != v.Shared.State.Index
}

// isFromDaemon reports whether the daemon of a member at the advert's source address may be running
// with VRRP settings that produce the advert.
func (v View) isFromDaemon(vr *VRouter, a sentAdvert) bool {
	return slices.ContainsFunc(v.membersAt(a.From), func(member fsm.InstanceID) bool {
		return v.mayHaveSettingsFor(member, vr, a) && !v.hasStopped(member)
	})
}

// mayHaveSettingsFor reports whether a revision of the cluster configuration that the member may be
// using produces the advert.
func (v View) mayHaveSettingsFor(member fsm.InstanceID, vr *VRouter, a sentAdvert) bool {
	st := v.Shared.State
	if def := v.Shared.Group(v.Def.Name); def != nil && vr.isAdvertOf(def, a) {
		return true
	}
	if !v.Ports.usedPriorities.contains(st, a.Priority) {
		return false
	}
	oldestWithLease, oldestIfHolding := v.oldestRevisions(member)
	for _, r := range slices.Backward(st.Revisions) {
		if r.Revision < oldestIfHolding {
			break
		}
		for i := range r.Document.Groups {
			def := &r.Document.Groups[i]
			mayUse := r.Revision >= oldestWithLease || def.OnQuorumLoss == fsm.QuorumLossHold
			if mayUse && vr.isAdvertOf(def, a) {
				return true
			}
		}
	}
	return false
}

// oldestRevisions returns the oldest revision under which the member may be serving the group with
// a lease, and the oldest under which it may be holding the group without a quorum. Zero stands
// for any revision.
func (v View) oldestRevisions(member fsm.InstanceID) (withLease, ifHolding uint64) {
	st := v.Shared.State
	if applied := v.Shared.Peer(member).LatestApplied; applied != 0 {
		revision := revisionAt(st, applied)
		return revision, revision
	}
	// The member has not reported to this process, but an owner has applied its assignment.
	if epoch := v.lastEpochOf(member); epoch != 0 {
		return revisionAt(st, epoch), 0
	}
	return st.Document.Revision, 0
}

// lastEpochOf returns the epoch of the group's latest assignment to the member, or zero if the
// history has none.
func (v View) lastEpochOf(member fsm.InstanceID) uint64 {
	st := v.Shared.State
	if a := st.Assignments[v.Def.Name]; a.Owner == member {
		return a.Epoch
	}
	for _, e := range slices.Backward(st.Events) {
		if e.Kind == fsm.EventOwnerChanged && e.To == member && e.Group == v.Def.Name {
			return e.Index
		}
	}
	return 0
}

// A priorityCache holds the VRRP priorities of all retained revisions. It spares the event loop a
// search through every group of every revision for each advert of an external router.
type priorityCache struct {
	revision uint64 // the current revision when used was computed
	used     map[vrrpcompat.Priority]bool
}

// contains reports whether any group has the priority in a retained revision.
func (c *priorityCache) contains(st *fsm.State, p vrrpcompat.Priority) bool {
	if c.used == nil || c.revision != st.Document.Revision {
		*c = priorityCache{revision: st.Document.Revision, used: map[vrrpcompat.Priority]bool{}}
		for _, r := range st.Revisions {
			for i := range r.Document.Groups {
				c.used[vrrpcompat.Priority(r.Document.Groups[i].VRRP.Priority)] = true
			}
		}
	}
	return c.used[p]
}

// revisionAt returns the revision of the cluster configuration at a log index, or zero if the
// history does not reach back that far.
func revisionAt(st *fsm.State, index uint64) uint64 {
	revision := st.Document.Revision
	for _, e := range slices.Backward(st.Events) {
		if e.Index <= index {
			return revision
		}
		if e.Kind == fsm.EventConfigChanged {
			revision = e.Revision - 1
		}
	}
	return 0
}

// isAdvertOf reports whether the owner of a group with the definition def sends the advert for this
// virtual router. It compares VRIDs and VIPs instead of names, because groups can be renamed.
func (vr *VRouter) isAdvertOf(def *fsm.Group, a sentAdvert) bool {
	if def.VRRP.ID != uint8(vr.VRID) || def.VRRP.Priority != uint8(a.Priority) {
		return false
	}
	sharesVIP := slices.ContainsFunc(def.Addresses, func(p netip.Prefix) bool {
		return slices.Contains(vr.Addresses, p.Addr())
	})
	return sharesVIP && core.AdvertisesInterval(def.VRRP, a.From, a.Interval)
}

// hasStopped reports whether a member's daemon is known to send no more adverts for the group: the
// daemon announced its shutdown, has had the time to release its groups, and shows no sign of a
// restart.
func (v View) hasStopped(member fsm.InstanceID) bool {
	s := v.Shared
	p := s.Peer(member)
	releaseTime := core.ReassignTimeout + s.Detector.SilenceTimeout(member)
	if !p.Health.Stopping || s.HadDatagramWithin(member, releaseTime) {
		return false
	}
	// The daemon may have restarted behind a network fault that hides it from this node alone.
	mayOwn := s.GroupOwner(v.Def.Name) == member || v.lastEpochOf(member) > p.LatestApplied
	return !mayOwn && !s.IsAlive(member)
}

// RetractOwnAdverts undoes the effects of adverts that counted as external on arrival, but that a
// daemon of this cluster can have sent according to what this node knows now. Those adverts then no
// longer delay a failover.
func (v View) RetractOwnAdverts() {
	for _, vr := range v.Routers {
		if vr.Gate == nil {
			continue
		}
		if vr.lastExternal.From.IsValid() && v.isFromDaemon(vr, vr.lastExternal) {
			// If there is also a real external router, its next advert restores the record.
			vr.externalRecord = externalRecord{}
		}
		for {
			rival, outranked := vr.Gate.Outranked()
			if !outranked || !v.isFromDaemon(vr, sentAdvert(rival)) {
				break
			}
			v.deliver(vr, vrrpcompat.RetractClaim{From: rival.From})
		}
	}
}

// sendsAdverts reports whether n is another node whose daemon can own groups and send adverts.
func sendsAdverts(s *core.NodeState, n fsm.Node) bool {
	return n.ID != s.Self.ID && n.Role != fsm.Witness
}

// nodeSource returns the node address of n, which counts as a source of its adverts even before n
// has reported any.
func nodeSource(n fsm.Node) netip.Addr { return n.Address.Addr().Unmap().WithZone("") }
