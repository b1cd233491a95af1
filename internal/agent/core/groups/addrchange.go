package groups

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/announce"
	"github.com/quorate/quorate/internal/agent/core/vrouter"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

// An addressChange adds and removes addresses of a group that this node is serving, without
// interrupting the others. Such a change gives the group a new epoch. The remaining addresses keep their
// lease deadline, which is extended when the voters confirm the new epoch. Removed addresses are blocked
// immediately, and added ones are served only after that confirmation.
//
// A group's addresses can change again before the previous change has completed. Addresses that are
// still being removed are then merged into the new removal. Addresses that are already being added
// are finished first, and the new ones follow.
type addressChange struct {
	*groupEnv
	lease     *groupLease
	fence     *groupFence
	resolved  *linkResolution
	installed *installation
	conflict  *conflictWatch
	vrrp      *groupRouters
	lan       *announce.Gratuitous

	joining joinState
	leaving removal
}

// A joinState tracks the next batch of addresses to be added to a group that this node is already
// serving.
type joinState struct {
	addrs []vipctl.Address // empty if none are joining
	// Number that matches the pending core.Probe or core.Ensure request to its result; zero if none
	// is pending.
	gen          uint64
	conflictFree bool             // a probe found no other host using the addresses
	notBefore    election.Instant // earliest time of the next attempt
	// Until this time, newly added virtual routers only listen for other routers' adverts.
	listenUntil election.Instant
}

// setAddrs replaces the list of addresses that are waiting to be added to a group that this node
// already serves. If the list is empty, it resets all state except listenUntil.
func (j *joinState) setAddrs(addrs []vipctl.Address) {
	j.addrs = addrs
	if len(addrs) == 0 {
		*j = joinState{listenUntil: j.listenUntil}
	}
}

// isPossible reports whether the remaining addresses can be served during the change to def.
// That is possible only if nothing but the addresses changes. In all other cases service of the
// whole group is interrupted.
func (c *addressChange) isPossible(def fsm.Group, removed []vipctl.Address) bool {
	switch {
	case c.lifecycle.phase != active, !c.resolved.known && !c.resolved.pending, c.lease.unconfirmedSince != 0,
		!c.isOwner():
		return false
	case !core.SameAttachment(c.def, &def):
		return false
	}
	if serve, _ := core.PartitionAddrs(c.servedAddrs(), def); len(serve) == 0 {
		return false
	}
	// A VRRP router outside the cluster has a higher priority. The address change resets what this
	// node knows about such routers (vrrpcompat.YieldGate), so it must stop serving the group and
	// listen for adverts first.
	if _, outranked := c.vrrp.Outranked(); outranked {
		return false
	}
	return !core.OtherNodeOwnsAny(c.shared.State, c.shared.Self.ID, removed)
}

// begin starts a change to def for which isPossible is true. stay and removed partition the installed
// addresses. The new ones follow in planJoin, once their interfaces are known.
func (c *addressChange) begin(def fsm.Group, stay, removed []vipctl.Address) {
	c.installed.setBound(stay)
	c.resolved.retain(stay)
	coming, _ := core.PartitionAddrs(c.joining.addrs, def)
	c.joining.setAddrs(coming)
	c.removeAddresses(removed)
}

// cancel forgets the change when the whole group is being removed from this host.
func (c *addressChange) cancel() {
	c.joining = joinState{}
	c.leaving = removal{}
}

func (c *addressChange) isJoining() bool  { return len(c.joining.addrs) > 0 }
func (c *addressChange) isRemoving() bool { return len(c.leaving.Addrs) > 0 }

// servedAddrs returns the group's installed addresses, without those that are still being added.
func (c *addressChange) servedAddrs() []vipctl.Address {
	if !c.isJoining() {
		return c.installed.bound
	}
	return slicesx.Difference(c.installed.bound, c.joining.addrs)
}

// removeAddresses blocks and removes addresses that leave a group while this node serves it. It
// sends the voters no release, which would also cancel the lease on the remaining addresses. The
// lease on the removed ones expires by itself within one lease duration.
func (c *addressChange) removeAddresses(addrs []vipctl.Address) {
	c.LogForGroup(core.Info, "updating the group's addresses; unchanged addresses stay up", "stay", c.installed.bound,
		"go", addrs)
	if len(addrs) == 0 {
		return
	}
	addrs = slices.Concat(c.leaving.Addrs, addrs)
	c.leaving = removal{
		Resources:  core.Resources{Addrs: addrs},
		gen:        c.shared.NextGen(),
		resetConns: !c.def.KeepConnections && !c.shared.LifetimeFence,
	}
	c.lan.RetainAddrs(c.installed.bound)
	c.fence.close(addrs)
	c.leaving.watchQueues(c.groupEnv, c.lease.queueDelay.For)
	c.leaving.request(c.groupEnv)
}

// advanceLeaving advances the removal of addresses that have left the group, and clears it once it
// is complete.
func (c *addressChange) advanceLeaving() {
	if !c.isRemoving() {
		return
	}
	if done := c.leaving.advance(c.groupEnv, c.lease.queueDelay.For); done {
		c.groups.onAddrsRemoved(c.leaving.Addrs)
		c.leaving = removal{}
		c.MarkDirty()
	}
}

// planJoin determines which addresses still have to be added to a group that this node serves, once
// their interfaces are known. If they need a new virtual router, the node first listens for other
// routers on that interface.
func (c *addressChange) planJoin(oldRouters []*vrouter.VRouter) {
	j := &c.joining
	for _, vr := range c.vrrp.Routers {
		sameRouter := func(old *vrouter.VRouter) bool { return old.Link == vr.Link && old.Family == vr.Family }
		if !slices.ContainsFunc(oldRouters, sameRouter) {
			j.listenUntil = c.shared.Now.Add(vrouter.NextAdvertWait(c.def.VRRP.Interval))
		}
	}
	// Drop pending addresses that are outdated, for example because they now belong on another
	// interface.
	j.setAddrs(slicesx.Difference(j.addrs, slicesx.Difference(j.addrs, c.resolved.addrs)))
	missing := slicesx.Difference(c.resolved.addrs, c.installed.bound)
	switch {
	case len(missing) == 0:
		c.installed.setBound(c.resolved.addrs) // adopt the order of the configuration
	case j.gen == 0 && !j.conflictFree && !slices.Equal(missing, j.addrs):
		*j = joinState{addrs: missing, listenUntil: j.listenUntil}
	}
}

// joinAt returns when the added addresses may next be probed or installed. It returns false if there
// are none, or if a request for them is pending.
func (c *addressChange) joinAt() (election.Instant, bool) {
	j := &c.joining
	return max(j.notBefore, j.listenUntil), c.isJoining() && j.gen == 0
}

// isJoinLeased reports whether the voters have confirmed the lease for the changed group, and no other
// node can still hold the added addresses.
func (c *addressChange) isJoinLeased() bool {
	deadline, ok := c.lease.allowedDeadline()
	return ok && c.canJoin(deadline) && !c.lease.anyHeldElsewhere(c.joining.addrs)
}

// needsProbe reports whether the added addresses have yet to be probed for conflicts.
func (c *addressChange) needsProbe() bool {
	return !c.joining.conflictFree && len(c.vrrp.addrsToProbe(c.joining.addrs)) > 0
}

func (c *addressChange) startProbe() {
	j := &c.joining
	j.gen = c.shared.NextGen()
	c.shared.Emit(core.Probe{Group: c.name, Gen: j.gen, Addrs: c.vrrp.addrsToProbe(j.addrs)})
}

// beginJoin records that the added addresses are being installed. It returns them, with the
// number for the request.
func (c *addressChange) beginJoin() (addrs []vipctl.Address, gen uint64) {
	j := &c.joining
	j.gen = c.shared.NextGen()
	c.installed.setBound(slices.Concat(c.installed.bound, j.addrs))
	c.installed.syncRoutesAndRules(c.installed.bound)
	return j.addrs, j.gen
}

// canJoin reports whether new addresses can be added to a group that this node is serving. They get
// the group's current lease deadline, so it must equal allowed, the deadline that the voters'
// replies support. A deadline left by the daemon's previous run can be later, and the voters have
// recorded it only for the addresses that the group had then.
//
//quorate:rule added-vip-needs-replies
func (c *addressChange) canJoin(allowed election.Instant) bool {
	return allowed == c.lifecycle.deadline
}

// onProbeResult handles the result of a conflict probe for addresses that are being added to a
// group that this node serves. If another host uses one of them, none is added and the probe is
// repeated later. The group's other addresses are still served.
func (c *addressChange) onProbeResult(ev core.Probed) {
	c.MarkDirty()
	j := &c.joining
	j.gen = 0
	j.conflictFree = false
	switch {
	case ev.Err != nil:
		c.LogForGroup(core.Error, "failed to probe the LAN for a duplicate address", "error", ev.Err)
		j.notBefore = c.shared.Now.Add(kernelErrorBackoff)
	case ev.MAC != "" && !slices.Contains(core.PlainAddrs(c.vrrp.addrsToProbe(j.addrs)), ev.Addr):
		// Ignore the conflict: since the probe began, a VRRP router has been seen advertising the
		// address, which explains the reply.
	case ev.MAC != "":
		j.notBefore = c.conflict.record(ev, "not adding it to the group")
	default:
		c.conflict.clear()
		j.conflictFree = true
	}
}

// onJoined is called when the host has installed the added addresses.
func (c *addressChange) onJoined() {
	c.LogForGroup(core.Info, "added addresses to group",
		"epoch", c.lifecycle.epoch, "addresses", core.PlainAddrs(c.joining.addrs))
	c.lan.AddAddrs(c.shared.Now, c.joining.addrs)
	if !c.def.KeepConnections {
		c.shared.Emit(core.EndStaleConnections{Group: c.name, Addrs: c.joining.addrs})
	}
	c.conflict.clear()
	c.joining.setAddrs(nil)
	if c.resolved.known {
		c.planJoin(c.vrrp.Routers)
	}
}
