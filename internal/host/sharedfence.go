package host

import (
	"errors"
	"maps"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent"
	"github.com/quorate/quorate/vipctl/fence"
)

// A sharedFence knows which addresses of the agent have one entry in the fence:
//
//   - A link-local address is one entry, on however many links this host has it. One node has it on all of them.
//   - The virtual MAC address of a group is guarded together with the group's addresses. Two groups on two links may have the same
//     one, because it is made from the VRRP id.
//
// Such an entry is open until the latest of the deadlines that belong to it. Like every agent.Fence this one belongs to the agent's
// goroutine.
type sharedFence struct {
	agent.Fence
	doc              func() fsm.Document
	index            GroupIndex
	entriesByAddr    map[netip.Addr][]netip.Addr                    // by address of the agent, its shared entries
	deadlinesByEntry map[netip.Addr]map[netip.Addr]election.Instant // by shared entry, the deadline of each address that uses it
}

func newSharedFence(f agent.Fence, doc func() fsm.Document) *sharedFence {
	return &sharedFence{Fence: f, doc: doc, entriesByAddr: map[netip.Addr][]netip.Addr{}, deadlinesByEntry: map[netip.Addr]map[netip.Addr]election.Instant{}}
}

// Set writes the deadlines of the addresses.
func (f *sharedFence) Set(addrs []netip.Addr, until election.Instant) error {
	groups := f.index.ByAddress(f.doc())
	return errors.Join(f.Fence.Set(withoutLinkLocal(addrs), until), f.updateShared(addrs, groups, func(addr, entry netip.Addr) { f.deadlinesByEntry[entry][addr] = until }))
}

// share makes a change for each address and each of its shared entries, and writes those entries.
func (f *sharedFence) updateShared(addrs []netip.Addr, groups map[netip.Addr]*fsm.Group, change func(addr, entry netip.Addr)) error {
	var shared []netip.Addr
	for _, addr := range addrs {
		for _, entry := range f.sharedEntries(addr, groups) {
			change(addr, entry)
			if !slices.Contains(shared, entry) {
				shared = append(shared, entry)
			}
		}
	}
	var errs []error
	for _, entry := range shared {
		one := []netip.Addr{entry}
		if until := f.deadlinesByEntry[entry]; len(until) > 0 {
			errs = append(errs, f.Fence.Set(one, slices.Max(slices.Collect(maps.Values(until)))))
		} else {
			delete(f.deadlinesByEntry, entry)
			errs = append(errs, f.Fence.Delete(one))
		}
	}
	return errors.Join(errs...)
}

// alone returns the addresses that have an entry of their own.
func withoutLinkLocal(addrs []netip.Addr) []netip.Addr {
	if !slices.ContainsFunc(addrs, fsm.OneLink) {
		return addrs
	}
	return slices.DeleteFunc(slices.Clone(addrs), fsm.OneLink)
}

// sharedOf returns the shared entries of an address. It finds them among the document's groups, and remembers them.
func (f *sharedFence) sharedEntries(addr netip.Addr, groups map[netip.Addr]*fsm.Group) (entries []netip.Addr) {
	if entries, known := f.entriesByAddr[addr]; known {
		return entries
	}
	if fsm.OneLink(addr) {
		entries = append(entries, addr.WithZone(""))
	}
	if g := groups[addr]; g != nil && g.VMAC {
		entries = append(entries, fence.OfMAC(virtualMAC(g, addr).MAC()))
	}
	if len(entries) == 0 {
		return nil // it may get some with another document
	}
	f.entriesByAddr[addr] = entries
	for _, entry := range entries {
		if f.deadlinesByEntry[entry] == nil {
			f.deadlinesByEntry[entry] = map[netip.Addr]election.Instant{}
		}
	}
	return entries
}

// Delete removes the entries of the addresses. It removes a shared one with the last address that uses it.
func (f *sharedFence) Delete(addrs []netip.Addr) error {
	return errors.Join(f.Fence.Delete(withoutLinkLocal(addrs)), f.updateShared(addrs, nil, func(addr, entry netip.Addr) {
		delete(f.deadlinesByEntry[entry], addr)
		delete(f.entriesByAddr, addr)
	}))
}
