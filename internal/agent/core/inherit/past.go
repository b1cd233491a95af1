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
type Past struct {
	*core.Scene
	guard  *GuardList
	queues *Queues

	Swept    bool             // the host has nothing left of the earlier process except what was kept
	gen      uint64           // the number of the removal that is under way; zero if there is none
	sweeping uint64           // the revision of the document whose addresses are being removed; 0 if only those in shut are
	SweepAt  election.Instant // when a removal that failed is tried again

	left []core.Leftover            // what was found on the host, and is still open
	shut []netip.Addr               // addresses that were shut, and whose entries are deleted when they are gone
	goOn map[string][]core.Leftover // by group, what the present sweep leaves alone
	kept []core.Leftover            // what was kept, of all groups
	// leaves is when the last frame of the earlier process has left the queues.
	leaves election.Instant
}

// NewPast returns the past of a process that does not know yet what is on the host: see Found.
func NewPast(s *core.Scene, g *GuardList, q *Queues) *Past {
	return &Past{Scene: s, guard: g, queues: q}
}

// heldBack reports whether an earlier process has left something open on a device whose queues hold frames back. That
// process may have told the voters about shorter queues.
//
//quorate:rule queue-keeps-nothing
func (p *Past) heldBack() bool {
	return slices.ContainsFunc(p.left, func(l core.Leftover) bool {
		if l.At.Prefix.IsSingleIP() { // routers may lead to it, on whichever device it is
			return p.queues.WaitAnywhere(p.Now).For > election.GraceBPF
		}
		return p.queues.Wait(p.Now, l.At.Link).For > election.GraceBPF
	})
}

// withoutLog reports whether the log was empty at the start. Then everything that was found is shut: this can be
// another cluster of the same name, whose voters have no notes of the earlier process.
//
//quorate:rule inherit-by-log
func (p *Past) withoutLog() bool { return p.AtStart.LastCommand == 0 }

// DropUnfit shuts and removes at once what an earlier process left, if this host may not hold anything. That is so if
// a device has no fence to look at the deadlines, or if a queue below the fence may hold frames back for longer.
//
// It also removes what has run out before it is known to which group it belongs. There may never be a sweep if the rest
// of the cluster no longer knows this node.
//
//quorate:rule inherit-when-fit
func (p *Past) DropUnfit() {
	all := p.withoutLog() || p.Bare != nil || p.Younger != nil || p.heldBack()
	if p.Swept || len(p.left) == 0 || !all && p.sweeping != 0 {
		return
	}
	if p.shutAllBut(func(l core.Leftover) bool { return !all && l.Until.After(p.Now) }) {
		p.remove()
	}
}

// remove has everything removed that is not kept. It replaces a removal that is under way. Addresses are removed from
// whichever device an earlier process has put them on.
func (p *Past) remove() {
	p.gen, p.SweepAt = p.NextGen(), 0
	var e core.Have
	if p.sweeping != 0 {
		p.sweeping = p.State.Document.Revision
		e.Gone = p.sortOut()
	}
	for _, a := range p.shut {
		e.Gone.At = append(e.Gone.At, anywhere(a))
	}
	slices.SortFunc(e.Gone.At, func(a, b vipctl.Address) int { return a.Prefix.Addr().Compare(b.Prefix.Addr()) })
	e.Gen, e.Gone.At = p.gen, slices.Compact(e.Gone.At)
	p.Do(e)
}

func anywhere(a netip.Addr) vipctl.Address {
	return vipctl.Address{Prefix: netip.PrefixFrom(a, a.BitLen())}
}

// sweepRetry is the pause between two attempts to remove what an earlier process left. Until one succeeds, this node
// holds nothing.
const sweepRetry = time.Second

// Removed takes the answer to that. The entries of addresses that were seen to be gone are deleted. It reports whether
// the host is clean, so that from here on only this process holds anything there: see End.
func (p *Past) Removed(ev core.Has) (clean bool) {
	if p.gen == 0 || ev.Gen != p.gen {
		return false
	}
	p.gen = 0
	p.Trouble("cannot remove what an earlier life of the daemon left, and nothing is held before that is done", ev.Err)
	if !ev.SeenGone() {
		p.SweepAt = p.Now.Add(sweepRetry)
		return false
	}
	if len(p.shut) > 0 {
		p.Say(core.Warn, "removed what an earlier life of the daemon left", "addresses", p.shut)
		p.guard.Forget("", p.shut)
		p.shut = nil
	}
	switch {
	case p.sweeping == 0: // the documents follow when the log is replayed
		return false
	case !p.sweptAll():
		p.remove()
		return false
	}
	return true
}

// Unshut is called when the fence could not be written. What an earlier process left runs out by itself, and is removed
// all the same.
func (p *Past) Unshut() {
	if p.gen != 0 {
		p.gen, p.SweepAt = 0, p.Now
	}
}

// Found takes over what the process found on the host when it started.
func (p *Past) Found() {
	p.left = p.Left
	if p.withoutLog() {
		p.DropUnfit()
	}
}

// shutAllBut shuts everything that is not kept, and reports whether there was anything.
func (p *Past) shutAllBut(keep func(core.Leftover) bool) bool {
	var kept []core.Leftover
	var shut []netip.Addr
	for _, l := range p.left {
		if keep(l) {
			kept = append(kept, l)
		} else {
			shut = append(shut, l.At.Prefix.Addr())
		}
	}
	if len(shut) > 0 {
		p.left, p.shut = kept, append(p.shut, shut...)
		p.Do(core.SetFence{Addrs: shut, Until: 0})
	}
	return len(shut) > 0
}

// sortOut finds the groups that keep what an earlier process left of them, and shuts everything else. It returns what
// all documents name that are remembered, except for those groups: the earlier process may not have known the latest
// document.
func (p *Past) sortOut() (gone core.Holding) {
	p.goOn = map[string][]core.Leftover{}
	var kept core.Holding
	for _, def := range p.State.Document.Groups {
		if left := p.leftOf(def); len(left) > 0 {
			p.goOn[def.Name] = left
			add(&kept, &def)
		}
	}
	stay := slicesx.Set(core.AddrsOf(kept.At))
	p.shutAllBut(func(l core.Leftover) bool { return stay[l.At.Prefix.Addr()] })
	for _, def := range p.State.Document.Groups {
		add(&gone, &def)
	}
	for _, r := range p.State.Revisions {
		for _, def := range r.Document.Groups {
			add(&gone, &def)
		}
	}
	return gone.Without(kept)
}

// add adds what a group can have on a host, on whichever device.
func add(to *core.Holding, def *fsm.Group) {
	for _, a := range def.Addrs() {
		to.At = append(to.At, anywhere(a))
	}
	to.With = append(to.With, slicesx.Minus(core.Companions(def), to.With)...)
}

// leftOf returns what an earlier process left of a group, if all of its addresses are there and open. Otherwise it
// returns nothing. It also returns nothing for a group with a virtual MAC address, because the device for that is made
// anew.
func (p *Past) leftOf(def fsm.Group) (out []core.Leftover) {
	for _, want := range def.Addresses {
		on := core.AddressOn(def, "", want).OnLink()
		l, found := slicesx.Find(p.left, func(l core.Leftover) bool { return l.At.Prefix == want && l.At.OnLink() == on && l.Until > p.Now })
		if !found || def.VMAC {
			return nil
		}
		out = append(out, l)
	}
	return out
}

// InheritedUntil returns the last instant at which something may be open because of an earlier process's lease, or may
// leave a queue into which it went then.
func (p *Past) InheritedUntil() election.Instant {
	until := p.leaves
	for _, l := range p.kept {
		until = max(until, l.Over.Add(election.GraceBPF))
	}
	return until
}

// MayRelease reports whether this process may send releases. A release ends every note that the voters have of the
// group. An earlier process may have held an address as part of that group which is in another group now. So there is
// no release until everything that was kept is gone, or is open only because of answers to this process.
//
//quorate:rule release-outlives
func (p *Past) MayRelease() bool { return !p.Now.Before(p.InheritedUntil()) }

// Outlived forgets what an earlier process left, for addresses that were seen to be gone.
func (p *Past) Outlived(at []vipctl.Address) {
	p.kept = slices.DeleteFunc(p.kept, func(l core.Leftover) bool { return slices.ContainsFunc(at, l.At.Is) })
}

// Begin starts the removal of what an earlier process left. It does so once. When that is done, this process may hold
// addresses itself.
func (p *Past) Begin() {
	if !p.Swept && p.sweeping == 0 && p.State.Document.Revision != 0 && p.knowsEarlierLife() {
		p.sweeping = p.State.Document.Revision
		p.remove()
	}
}

// knowsEarlierLife reports whether this node has applied all of the log that it had at the start. Only that log names
// everything that the earlier process held. Before that, a group that was held may not be known yet, and its release
// would come too early.
//
//quorate:rule sweep-replayed
func (p *Past) knowsEarlierLife() bool { return p.Voter.Caught() }

// sweptAll reports whether the document is still the one with which the sweep began. Otherwise the sweep does not
// count, because the earlier process may have held an address that only the newer document names.
//
//quorate:rule sweep-all
func (p *Past) sweptAll() bool { return p.sweeping == p.State.Document.Revision }

// End is called at the end of a sweep. The host has nothing left of an earlier process except what groups keep, and End
// returns that by group.
func (p *Past) End() map[string][]core.Leftover {
	goOn := p.goOn
	for _, group := range slices.Sorted(maps.Keys(goOn)) { // in a fixed order, so that a replay ends in the same state
		p.kept = append(p.kept, goOn[group]...)
	}
	p.Swept, p.left, p.goOn = true, nil, nil
	p.leaves = p.Now.Add(min(p.queues.WaitAnywhere(p.Now).For, p.State.Document.MaxHold))
	return goOn
}

// MayInherit reports whether a group may turn out to be open already. Until that is known, the results of its checks
// and the state of its devices are not known either, and must not be a reason to move it.
func (p *Past) MayInherit(def fsm.Group) bool {
	return !p.Swept && slices.ContainsFunc(p.left, func(l core.Leftover) bool { return slices.Contains(def.Addrs(), l.At.Prefix.Addr()) })
}

// Turn tries a removal again when that is due.
func (p *Past) Turn() {
	if p.Due(p.SweepAt) {
		p.remove()
	}
}
