// Package inherit keeps track of everything by which a host could still speak as an address although nobody wants it
// to. This is what an earlier process left open, the frames in queues below the fence, and the addresses as which
// nothing on this host may speak.
package inherit

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

// A Past keeps addresses over a restart of the process.
//
// An earlier process leaves entries in the fence that are still open, and the voters' notes of them run at least as
// long. So it is safe to leave them open: that process could have held the addresses for just as long. The new process
// takes them over as an open group with the deadline that the kernel has. From then on only answers to its own
// questions can extend that.
type Cleanup struct {
	*core.NodeState
	blocklist *Blocklist
	queues    *QueueDelays

	Done     bool             // the host has nothing left of the earlier process except what was kept
	gen      uint64           // the number of the removal that is under way; zero if there is none
	revision uint64           // the revision of the document whose addresses are being removed; 0 if only those in shut are
	RetryAt  election.Instant // when a removal that failed is tried again

	open    []core.InheritedAddr            // what was found on the host, and is still open
	closed  []netip.Addr                    // addresses that were shut, and whose entries are deleted when they are gone
	toAdopt map[string][]core.InheritedAddr // by group, what the present sweep leaves alone
	adopted []core.InheritedAddr            // what was kept, of all groups
	// leaves is when the last frame of the earlier process has left the queues.
	drainedAt election.Instant
}

// NewPast returns the past of a process that does not know yet what is on the host: see Found.
func NewCleanup(s *core.NodeState, g *Blocklist, q *QueueDelays) *Cleanup {
	return &Cleanup{NodeState: s, blocklist: g, queues: q}
}

// heldBack reports whether an earlier process has left something open on a device whose queues hold frames back. That
// process may have told the voters about shorter queues.
//
//quorate:rule queue-keeps-nothing
func (c *Cleanup) hasQueueDelay() bool {
	return slices.ContainsFunc(c.open, func(l core.InheritedAddr) bool {
		if l.Addr.Prefix.IsSingleIP() { // routers may lead to it, on whichever device it is
			return c.queues.MaxDelay(c.Now).For > election.GraceBPF
		}
		return c.queues.Delay(c.Now, l.Addr.Link).For > election.GraceBPF
	})
}

// withoutLog reports whether the log was empty at the start. Then everything that was found is shut: this can be
// another cluster of the same name, whose voters have no notes of the earlier process.
//
//quorate:rule inherit-by-log
func (c *Cleanup) startedWithEmptyLog() bool { return c.LogAtStart.LastCommand == 0 }

// DropUnfit shuts and removes at once what an earlier process left, if this host may not hold anything. That is so if
// a device has no fence to look at the deadlines, or if a queue below the fence may hold frames back for longer.
//
// It also removes what has run out before it is known to which group it belongs. There may never be a sweep if the rest
// of the cluster no longer knows this node.
//
//quorate:rule inherit-when-fit
func (c *Cleanup) DropIfIneligible() {
	all := c.startedWithEmptyLog() || c.FenceAttachErr != nil || c.SupersededErr != nil || c.hasQueueDelay()
	if c.Done || len(c.open) == 0 || !all && c.revision != 0 {
		return
	}
	if c.closeAllExcept(func(l core.InheritedAddr) bool { return !all && l.Until.After(c.Now) }) {
		c.startRemoval()
	}
}

// remove has everything removed that is not kept. It replaces a removal that is under way. Addresses are removed from
// whichever device an earlier process has put them on.
func (c *Cleanup) startRemoval() {
	c.gen, c.RetryAt = c.NextGen(), 0
	var e core.Ensure
	if c.revision != 0 {
		c.revision = c.State.Document.Revision
		e.Remove = c.planRemoval()
	}
	for _, a := range c.closed {
		e.Remove.Addrs = append(e.Remove.Addrs, onAnyLink(a))
	}
	slices.SortFunc(e.Remove.Addrs, func(a, b vipctl.Address) int { return a.Prefix.Addr().Compare(b.Prefix.Addr()) })
	e.Gen, e.Remove.Addrs = c.gen, slices.Compact(e.Remove.Addrs)
	c.Emit(e)
}

func onAnyLink(a netip.Addr) vipctl.Address {
	return vipctl.Address{Prefix: netip.PrefixFrom(a, a.BitLen())}
}

// sweepRetry is the pause between two attempts to remove what an earlier process left. Until one succeeds, this node
// holds nothing.
const cleanupRetryInterval = time.Second

// Removed takes the answer to that. The entries of addresses that were seen to be gone are deleted. It reports whether
// the host is clean, so that from here on only this process holds anything there: see End.
func (c *Cleanup) OnEnsureResult(ev core.EnsureResult) (clean bool) {
	if c.gen == 0 || ev.Gen != c.gen {
		return false
	}
	c.gen = 0
	c.SetProblem("cannot remove what an earlier life of the daemon left, and nothing is held before that is done", ev.Err)
	if !ev.RemovalConfirmed() {
		c.RetryAt = c.Now.Add(cleanupRetryInterval)
		return false
	}
	if len(c.closed) > 0 {
		c.Log(core.Warn, "removed what an earlier life of the daemon left", "addresses", c.closed)
		c.blocklist.DeleteFenceEntries("", c.closed)
		c.closed = nil
	}
	switch {
	case c.revision == 0: // the documents follow when the log is replayed
		return false
	case !c.isRevisionCurrent():
		c.startRemoval()
		return false
	}
	return true
}

// Unshut is called when the fence could not be written. What an earlier process left runs out by itself, and is removed
// all the same.
func (c *Cleanup) OnFenceFailed() {
	if c.gen != 0 {
		c.gen, c.RetryAt = 0, c.Now
	}
}

// Found takes over what the process found on the host when it started.
func (c *Cleanup) Init() {
	c.open = c.InheritedAddrs
	if c.startedWithEmptyLog() {
		c.DropIfIneligible()
	}
}

// shutAllBut shuts everything that is not kept, and reports whether there was anything.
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
		c.open, c.closed = kept, append(c.closed, closed...)
		c.Emit(core.SetFence{Addrs: closed, Until: 0})
	}
	return len(closed) > 0
}

// sortOut finds the groups that keep what an earlier process left of them, and shuts everything else. It returns what
// all documents name that are remembered, except for those groups: the earlier process may not have known the latest
// document.
func (c *Cleanup) planRemoval() (remove core.Resources) {
	c.toAdopt = map[string][]core.InheritedAddr{}
	var kept core.Resources
	for _, def := range c.State.Document.Groups {
		if inherited := c.adoptableAddrs(def); len(inherited) > 0 {
			c.toAdopt[def.Name] = inherited
			addGroupResources(&kept, &def)
		}
	}
	stay := slicesx.Set(core.PlainAddrs(kept.Addrs))
	c.closeAllExcept(func(l core.InheritedAddr) bool { return stay[l.Addr.Prefix.Addr()] })
	for _, def := range c.State.Document.Groups {
		addGroupResources(&remove, &def)
	}
	for _, r := range c.State.Revisions {
		for _, def := range r.Document.Groups {
			addGroupResources(&remove, &def)
		}
	}
	return remove.Without(kept)
}

// add adds what a group can have on a host, on whichever device.
func addGroupResources(to *core.Resources, def *fsm.Group) {
	for _, a := range def.Addrs() {
		to.Addrs = append(to.Addrs, onAnyLink(a))
	}
	to.RoutesAndRules = append(to.RoutesAndRules, slicesx.Difference(core.RoutesAndRules(def), to.RoutesAndRules)...)
}

// leftOf returns what an earlier process left of a group, if all of its addresses are there and open. Otherwise it
// returns nothing. It also returns nothing for a group with a virtual MAC address, because the device for that is made
// anew.
func (c *Cleanup) adoptableAddrs(def fsm.Group) (out []core.InheritedAddr) {
	for _, want := range def.Addresses {
		zoned := core.AddressOnLink(def, "", want).OnLink()
		l, found := slicesx.Find(c.open, func(l core.InheritedAddr) bool {
			return l.Addr.Prefix == want && l.Addr.OnLink() == zoned && l.Until > c.Now
		})
		if !found || def.VMAC {
			return nil
		}
		out = append(out, l)
	}
	return out
}

// InheritedUntil returns the last instant at which something may be open because of an earlier process's lease, or may
// leave a queue into which it went then.
func (c *Cleanup) InheritedUntil() election.Instant {
	until := c.drainedAt
	for _, l := range c.adopted {
		until = max(until, l.ClosedBy.Add(election.GraceBPF))
	}
	return until
}

// MayRelease reports whether this process may send releases. A release ends every note that the voters have of the
// group. An earlier process may have held an address as part of that group which is in another group now. So there is
// no release until everything that was kept is gone, or is open only because of answers to this process.
//
//quorate:rule release-outlives
func (c *Cleanup) MayRelease() bool { return !c.Now.Before(c.InheritedUntil()) }

// Outlived forgets what an earlier process left, for addresses that were seen to be gone.
func (c *Cleanup) ForgetRemoved(addrs []vipctl.Address) {
	c.adopted = slices.DeleteFunc(c.adopted, func(l core.InheritedAddr) bool { return slices.ContainsFunc(addrs, l.Addr.Is) })
}

// Begin starts the removal of what an earlier process left. It does so once. When that is done, this process may hold
// addresses itself.
func (c *Cleanup) Start() {
	if !c.Done && c.revision == 0 && c.State.Document.Revision != 0 && c.isLogReplayed() {
		c.revision = c.State.Document.Revision
		c.startRemoval()
	}
}

// knowsEarlierLife reports whether this node has applied all of the log that it had at the start. Only that log names
// everything that the earlier process held. Before that, a group that was held may not be known yet, and its release
// would come too early.
//
//quorate:rule sweep-replayed
func (c *Cleanup) isLogReplayed() bool { return c.Voter.Caught() }

// sweptAll reports whether the document is still the one with which the sweep began. Otherwise the sweep does not
// count, because the earlier process may have held an address that only the newer document names.
//
//quorate:rule sweep-all
func (c *Cleanup) isRevisionCurrent() bool { return c.revision == c.State.Document.Revision }

// End is called at the end of a sweep. The host has nothing left of an earlier process except what groups keep, and End
// returns that by group.
func (c *Cleanup) Finish() map[string][]core.InheritedAddr {
	toAdopt := c.toAdopt
	for _, group := range slices.Sorted(maps.Keys(toAdopt)) { // in a fixed order, so that a replay ends in the same state
		c.adopted = append(c.adopted, toAdopt[group]...)
	}
	c.Done, c.open, c.toAdopt = true, nil, nil
	c.drainedAt = c.Now.Add(min(c.queues.MaxDelay(c.Now).For, c.State.Document.MaxHold))
	return toAdopt
}

// MayInherit reports whether a group may turn out to be open already. Until that is known, the results of its checks
// and the state of its devices are not known either, and must not be a reason to move it.
func (c *Cleanup) MayInherit(def fsm.Group) bool {
	return !c.Done && slices.ContainsFunc(c.open, func(l core.InheritedAddr) bool { return slices.Contains(def.Addrs(), l.Addr.Prefix.Addr()) })
}

// Turn tries a removal again when that is due.
func (c *Cleanup) RetryIfDue() {
	if c.IsDue(c.RetryAt) {
		c.startRemoval()
	}
}
