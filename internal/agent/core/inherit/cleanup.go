// Package inherit tracks the ways in which a host could still send from a VIP that it should not be
// using. Cleanup handles the fence entries and addresses of a previous run of the daemon,
// QueueDelays covers frames in transmit queues below the fence, and Blocklist maintains the
// addresses that nothing on this host may send from.
package inherit

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

// A Cleanup adopts or removes, at startup, the VIPs that a previous run left on the host.
//
// The previous run leaves unexpired lease deadlines in the fence, and the voters admit no other
// owner for at least as long. Continuing to serve those VIPs is therefore safe: the previous run
// could have held them for just as long. The new process adopts them with the deadline that is in
// the kernel. From then on only replies to its own renewals can extend the deadline.
type Cleanup struct {
	shared    *core.NodeState
	blocklist *Blocklist
	queues    *QueueDelays

	// Nothing is left of the daemon's previous run, except the VIPs that this process still serves.
	Done bool
	gen  uint64 // generation number of the removal in flight; zero if there is none
	// revision is the configuration revision whose VIPs are being removed from this host. It is 0
	// until the full cleanup starts; before that, only the VIPs that are already blocked (the
	// closed field) are removed.
	revision uint64
	RetryAt  election.Instant // when a failed removal is retried

	open []core.InheritedAddr // VIPs of the previous run that the fence still passes
	// VIPs that are now blocked. Their fence entries are deleted once the addresses are gone.
	closed []netip.Addr
	// By group, the previous run's VIPs that this process will keep serving instead of removing.
	toAdopt map[string][]core.InheritedAddr
	adopted []core.InheritedAddr // adopted VIPs of all groups
	// drainedAt is when the last frame of the previous run has left the transmit queues.
	drainedAt election.Instant
}

// NewCleanup returns a Cleanup that has not yet loaded the addresses left by the previous run. See
// Init.
func NewCleanup(s *core.NodeState, b *Blocklist, q *QueueDelays) *Cleanup {
	return &Cleanup{shared: s, blocklist: b, queues: q}
}

// hasQueueDelay reports whether the previous run left a VIP in service on an interface whose
// transmit queues delay frames. Such a VIP is unsafe to keep, because that run might have reported
// a shorter delay to the voters.
//
//quorate:rule no-adoption-behind-slow-queue
func (c *Cleanup) hasQueueDelay() bool {
	return slices.ContainsFunc(c.open, func(l core.InheritedAddr) bool {
		// A /32 or /128 may be a VIP announced by BGP, whose traffic can leave through any
		// interface.
		if l.Addr.Prefix.IsSingleIP() {
			return c.queues.MaxDelay(c.shared.Now).For > election.GraceWithBPFFence
		}
		return c.queues.Delay(c.shared.Now, l.Addr.Link).For > election.GraceWithBPFFence
	})
}

// startedWithEmptyLog reports whether the Raft log was empty at startup. No VIPs of the previous
// run are kept in that case: this might be a different cluster with the same name, whose voters
// know nothing of that run's leases.
//
//quorate:rule no-adoption-with-empty-log
func (c *Cleanup) startedWithEmptyLog() bool { return c.shared.LogAtStart.LastCommand == 0 }

// DropIfIneligible immediately blocks and removes the VIPs left by the previous run if this host is
// not allowed to keep them. That is the case if the Raft log was empty, if an interface lacks the
// fence, if the cluster has stepped down in favor of another, or if a transmit queue can delay
// frames.
//
// It also removes such VIPs if their lease expires before their group is known. The full cleanup
// (see Start) might never run if the rest of the cluster no longer knows this node.
//
//quorate:rule no-adoption-without-fence
func (c *Cleanup) DropIfIneligible() {
	all := c.startedWithEmptyLog() || c.shared.FenceAttachErr != nil || c.shared.SupersededErr != nil ||
		c.hasQueueDelay()
	if c.Done || len(c.open) == 0 {
		return
	}
	if !all && c.revision != 0 {
		return // the full cleanup has started
	}
	keep := func(l core.InheritedAddr) bool { return !all && l.Until.After(c.shared.Now) }
	if closedAny := c.closeAllExcept(keep); closedAny {
		c.startRemoval()
	}
}

// startRemoval removes everything that the daemon's previous run left on the host and that no group
// has taken over. It replaces any removal in progress. Addresses are removed from whichever
// interface the previous run installed them on.
func (c *Cleanup) startRemoval() {
	c.gen = c.shared.NextGen()
	c.RetryAt = 0
	var e core.Ensure
	if c.revision != 0 {
		c.revision = c.shared.State.Document.Revision
		e.Remove = c.planRemoval()
	}
	for _, a := range c.closed {
		e.Remove.Addrs = append(e.Remove.Addrs, onAnyLink(a))
	}
	slices.SortFunc(e.Remove.Addrs, func(a, b vipctl.Address) int { return a.Prefix.Addr().Compare(b.Prefix.Addr()) })
	e.Gen = c.gen
	e.Remove.Addrs = slices.Compact(e.Remove.Addrs)
	c.shared.Emit(e)
}

func onAnyLink(a netip.Addr) vipctl.Address {
	return vipctl.Address{Prefix: netip.PrefixFrom(a, a.BitLen())}
}

// cleanupRetryInterval is the time between attempts to remove stale state. This node holds no group
// until an attempt succeeds.
const cleanupRetryInterval = time.Second

// OnEnsureResult handles the result of removing the previous run's addresses (startRemoval), and
// deletes their entries from the fence. It reports whether the cleanup is complete, so that from
// now on every VIP on this host is held by this process. See Finish.
func (c *Cleanup) OnEnsureResult(ev core.EnsureResult) (clean bool) {
	if c.gen == 0 || ev.Gen != c.gen {
		return false
	}
	c.gen = 0
	c.shared.SetProblem(nodestatus.CodeCleanupFailed,
		"failed to remove stale addresses from previous run; this node cannot hold VIPs until they are removed",
		ev.Err)
	if !ev.RemovalConfirmed() {
		c.RetryAt = c.shared.Now.Add(cleanupRetryInterval)
		return false
	}
	if len(c.closed) > 0 {
		c.shared.Log(core.Warn, "removed stale addresses from previous run", "addresses", c.closed)
		c.blocklist.DeleteFenceEntries("", c.closed)
		c.closed = nil
	}
	switch {
	case c.revision == 0:
		// The cleanup after the previous run has not started; it waits for the Raft log replay.
		return false
	case !c.isRevisionCurrent():
		c.startRemoval()
		return false
	}
	return true
}

// OnFenceFailed retries the removal after a failed write to the fence. The previous run's lease
// deadlines expire on their own, but the addresses must still be removed.
func (c *Cleanup) OnFenceFailed() {
	if c.gen != 0 {
		c.gen = 0
		c.RetryAt = c.shared.Now
	}
}

// Init loads the VIPs that the daemon's previous run left on this host, as found at startup.
func (c *Cleanup) Init() {
	c.open = c.shared.InheritedAddrs
	if c.startedWithEmptyLog() {
		c.DropIfIneligible()
	}
}

// closeAllExcept blocks every VIP of the previous run for which keep returns false, and reports
// whether there was any.
func (c *Cleanup) closeAllExcept(keep func(core.InheritedAddr) bool) bool {
	var kept []core.InheritedAddr
	var closed []netip.Addr
	for _, l := range c.open {
		if keep(l) {
			kept = append(kept, l)
		} else {
			closed = append(closed, l.Addr.Prefix.Addr())
		}
	}
	if len(closed) > 0 {
		c.open = kept
		c.closed = append(c.closed, closed...)
		c.shared.Emit(core.SetFence{Addrs: closed, Until: 0})
	}
	return len(closed) > 0
}

// planRemoval decides what to remove of the state that the daemon's previous run left. It selects
// the groups whose VIPs this process can keep serving, and blocks all other leftover VIPs. It
// returns the addresses, routes and rules of every retained configuration revision, except those of
// the selected groups. Older revisions are included because the previous run might not have known
// the latest one.
func (c *Cleanup) planRemoval() (remove core.Resources) {
	c.toAdopt = map[string][]core.InheritedAddr{}
	var kept core.Resources
	for _, def := range c.shared.State.Document.Groups {
		if inherited := c.adoptableAddrs(def); len(inherited) > 0 {
			c.toAdopt[def.Name] = inherited
			addGroupResources(&kept, &def)
		}
	}
	stay := slicesx.Set(core.PlainAddrs(kept.Addrs))
	c.closeAllExcept(func(l core.InheritedAddr) bool { return stay[l.Addr.Prefix.Addr()] })
	for _, def := range c.shared.State.Document.Groups {
		addGroupResources(&remove, &def)
	}
	for _, r := range c.shared.State.Revisions {
		for _, def := range r.Document.Groups {
			addGroupResources(&remove, &def)
		}
	}
	return remove.Without(kept)
}

// addGroupResources adds every resource that the group could have installed, on any interface.
func addGroupResources(to *core.Resources, def *fsm.Group) {
	for _, a := range def.Addrs() {
		to.Addrs = append(to.Addrs, onAnyLink(a))
	}
	to.RoutesAndRules = append(to.RoutesAndRules, slicesx.Difference(core.RoutesAndRules(def), to.RoutesAndRules)...)
}

// adoptableAddrs returns the addresses of a group that the previous run left, if all of the group's
// VIPs are present with an unexpired lease, and nil otherwise. It also returns nil for a group with
// a virtual MAC address, because its interface is recreated.
func (c *Cleanup) adoptableAddrs(def fsm.Group) (out []core.InheritedAddr) {
	for _, want := range def.Addresses {
		zoned := core.AddressOnLink(def, "", want).ScopedAddr()
		l, found := slicesx.Find(c.open, func(l core.InheritedAddr) bool {
			return l.Addr.Prefix == want && l.Addr.ScopedAddr() == zoned && l.Until > c.shared.Now
		})
		if !found || def.VMAC {
			return nil
		}
		out = append(out, l)
	}
	return out
}

// InheritedUntil returns the last instant at which this host might still serve a VIP under a lease
// of the daemon's previous run, or transmit a frame that was queued under that lease.
func (c *Cleanup) InheritedUntil() election.Instant {
	until := c.drainedAt
	for _, l := range c.adopted {
		until = max(until, l.ClosedBy.Add(election.GraceWithBPFFence))
	}
	return until
}

// MayRelease reports whether this process is allowed to send releases. A release makes the voters
// forget this node's lease on every address that it held in a group. That could include a VIP that
// the previous run held in that group and that is now served as part of another. Releases therefore
// wait until every VIP kept from the previous run is removed or is served only under this process's
// own lease.
//
//quorate:rule no-release-while-adopted-open
func (c *Cleanup) MayRelease() bool { return !c.shared.Now.Before(c.InheritedUntil()) }

// ForgetRemoved is called once addrs are confirmed to be gone from the host. It drops them from the
// list of VIPs that this process took over from the daemon's previous run.
func (c *Cleanup) ForgetRemoved(addrs []vipctl.Address) {
	c.adopted = slices.DeleteFunc(c.adopted, func(l core.InheritedAddr) bool {
		return slices.ContainsFunc(addrs, l.Addr.SameAs)
	})
}

// Start begins the full cleanup of what the daemon's previous run left on the host. It does so
// once, as soon as the configuration is known and the Raft log is replayed. This process is allowed
// to hold groups only after the cleanup has finished.
func (c *Cleanup) Start() {
	if !c.Done && c.revision == 0 && c.shared.State.Document.Revision != 0 && c.isLogReplayed() {
		c.revision = c.shared.State.Document.Revision
		c.startRemoval()
	}
}

// IsStalled reports whether the node has a Raft log that it has been unable to replay for a whole
// lease, and every lease of the previous run has expired. Other nodes can then take its groups.
func (c *Cleanup) IsStalled() bool {
	hasBegun := c.Done || c.revision != 0
	return !hasBegun && !c.startedWithEmptyLog() && len(c.open) == 0 &&
		c.shared.Since(c.shared.StartedAt) >= c.shared.Lease
}

// isLogReplayed reports whether this node has applied the whole Raft log that it had at startup.
// Until then it might not know every group that the daemon's previous run held, and would release
// the lease of such a group too early.
//
//quorate:rule replay-log-before-cleanup
func (c *Cleanup) isLogReplayed() bool { return c.shared.Voter.CaughtUp() }

// isRevisionCurrent reports whether the configuration is unchanged since this node began removing
// the VIPs left by the daemon's previous run. If it has changed, the removal must be repeated,
// because that run might have held a VIP that only the newer revision contains.
//
//quorate:rule cleanup-covers-whole-config
func (c *Cleanup) isRevisionCurrent() bool { return c.revision == c.shared.State.Document.Revision }

// Finish completes the startup cleanup. It returns, by group, the VIPs of the daemon's previous run
// that this process keeps serving. Everything else that run left on the host has been removed.
func (c *Cleanup) Finish() map[string][]core.InheritedAddr {
	toAdopt := c.toAdopt
	// Sort so that the result is deterministic.
	for _, group := range slices.Sorted(maps.Keys(toAdopt)) {
		c.adopted = append(c.adopted, toAdopt[group]...)
	}
	c.Done = true
	c.open = nil
	c.toAdopt = nil
	c.drainedAt = c.shared.Now.Add(min(c.queues.MaxDelay(c.shared.Now).For, c.shared.State.Document.MaxHold))
	return toAdopt
}

// MayInherit reports whether the host might still be serving the group under the previous run's
// lease. Until the startup cleanup settles that, the group's health check results and interface
// states are unknown too, and must not cause a move.
func (c *Cleanup) MayInherit(def fsm.Group) bool {
	return !c.Done && slices.ContainsFunc(c.open, func(l core.InheritedAddr) bool {
		return slices.Contains(def.Addrs(), l.Addr.Prefix.Addr())
	})
}

// RetryIfDue retries a failed removal once RetryAt is reached.
func (c *Cleanup) RetryIfDue() {
	if c.shared.IsDue(c.RetryAt) {
		c.startRemoval()
	}
}
