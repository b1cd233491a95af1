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

// A sharedFence wraps an agent.Fence, which stores a lease deadline per address, and manages the
// entries that several VIPs share:
//
//   - A link-local address has one entry, regardless of how many links it is used on. The same node
//     owns it on all of them.
//   - A group's virtual MAC address has an entry that follows the deadlines of the group's VIPs.
//     Groups on different links can have the same virtual MAC address, because it is derived from
//     the virtual router ID.
//
// A shared entry allows traffic until the latest deadline of the VIPs that use it. Like every
// agent.Fence, a sharedFence may only be used by the agent's goroutine.
type sharedFence struct {
	agent.Fence
	doc   func() fsm.Document
	index GroupIndex
	// For each VIP, the fence entries that it can share with other VIPs: those of a link-local
	// address or a virtual MAC address.
	entriesByAddr map[netip.Addr][]netip.Addr
	// For each fence entry that several VIPs share, the lease deadline of each of those VIPs.
	deadlinesByEntry map[netip.Addr]map[netip.Addr]election.Instant
}

func newSharedFence(f agent.Fence, doc func() fsm.Document) *sharedFence {
	return &sharedFence{
		Fence:            f,
		doc:              doc,
		entriesByAddr:    map[netip.Addr][]netip.Addr{},
		deadlinesByEntry: map[netip.Addr]map[netip.Addr]election.Instant{},
	}
}

// Set writes the lease deadline for the addresses, and updates the entries that they share with
// other VIPs (link-local and virtual MAC addresses).
func (f *sharedFence) Set(addrs []netip.Addr, until election.Instant) error {
	groups := f.index.ByAddress(f.doc())
	return errors.Join(f.Fence.Set(withoutLinkLocal(addrs), until),
		f.updateShared(addrs, groups, func(addr, entry netip.Addr) { f.deadlinesByEntry[entry][addr] = until }))
}

// updateShared updates the fence entries that addrs share with other VIPs. It calls change for each
// address and each shared entry that it uses. It then rewrites those entries, and deletes the ones
// that are no longer used.
func (f *sharedFence) updateShared(
	addrs []netip.Addr, groups map[netip.Addr]*fsm.Group, change func(addr, entry netip.Addr),
) error {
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

// withoutLinkLocal returns the addresses that are not link-local. Only those have an entry of their
// own in the fence.
func withoutLinkLocal(addrs []netip.Addr) []netip.Addr {
	if !slices.ContainsFunc(addrs, fsm.IsIPv6LinkLocal) {
		return addrs
	}
	return slices.DeleteFunc(slices.Clone(addrs), fsm.IsIPv6LinkLocal)
}

// sharedEntries returns the fence entries that addr can share with other VIPs: those for a
// link-local address and for a virtual MAC address. It derives them from groups on first use and
// caches them.
func (f *sharedFence) sharedEntries(addr netip.Addr, groups map[netip.Addr]*fsm.Group) (entries []netip.Addr) {
	if entries, known := f.entriesByAddr[addr]; known {
		return entries
	}
	if fsm.IsIPv6LinkLocal(addr) {
		entries = append(entries, addr.WithZone(""))
	}
	if g := groups[addr]; g != nil && g.VMAC {
		entries = append(entries, fence.PseudoAddrForMAC(VirtualMAC(g, addr).MAC()))
	}
	if len(entries) == 0 {
		// Not cached: a later configuration might make addr share a fence entry with other VIPs.
		return nil
	}
	f.entriesByAddr[addr] = entries
	for _, entry := range entries {
		if f.deadlinesByEntry[entry] == nil {
			f.deadlinesByEntry[entry] = map[netip.Addr]election.Instant{}
		}
	}
	return entries
}

// Delete removes the entries of the addresses. A shared entry is removed along with the last
// address that uses it.
func (f *sharedFence) Delete(addrs []netip.Addr) error {
	return errors.Join(f.Fence.Delete(withoutLinkLocal(addrs)),
		f.updateShared(addrs, nil, func(addr, entry netip.Addr) {
			delete(f.deadlinesByEntry[entry], addr)
			delete(f.entriesByAddr, addr)
		}))
}
