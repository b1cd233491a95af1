package core

import (
	"net/netip"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

// LoopbackDevice is the interface that carries the VIPs of a group announced by BGP, unless the
// cluster configuration names another.
const LoopbackDevice = "lo"

// Without returns the resources that are in r but not in o.
func (r Resources) Without(o Resources) Resources {
	return Resources{
		Addrs:          slicesx.Difference(r.Addrs, o.Addrs),
		RoutesAndRules: slicesx.Difference(r.RoutesAndRules, o.RoutesAndRules),
	}
}

// IsEmpty reports whether r contains no addresses, routes or rules.
func (r Resources) IsEmpty() bool { return len(r.Addrs)+len(r.RoutesAndRules) == 0 }

// RoutesAndRules returns the routes of a group, followed by its rules.
func RoutesAndRules(def *fsm.Group) (all []RouteOrRule) {
	for _, r := range def.Routes {
		all = append(all, r)
	}
	for _, r := range def.Rules {
		all = append(all, r)
	}
	return all
}

// FilterByType returns the items of type T, that is, either the routes or the rules.
func FilterByType[T any](items []RouteOrRule) (all []T) {
	for _, c := range items {
		if v, ok := c.(T); ok {
			all = append(all, v)
		}
	}
	return all
}

// AddressOnLink returns the group's VIP p on the given interface, with its configured settings.
func AddressOnLink(def fsm.Group, link string, p netip.Prefix) vipctl.Address {
	spec := def.AddressSettings(p.Addr())
	if fsm.IsIPv6LinkLocal(p.Addr()) {
		spec.Interface = def.InterfaceOf(p.Addr())
	}
	return vipctl.Address{Link: link, Prefix: p, Spec: spec}
}

// AdvertisedAddrs returns the subset of addrs that VRRP adverts list.
func AdvertisedAddrs(def fsm.Group, addrs []vipctl.Address) []vipctl.Address {
	if len(def.Specs) == 0 {
		return addrs
	}
	return slices.DeleteFunc(slices.Clone(addrs), func(p vipctl.Address) bool {
		return def.Specs[p.Prefix.Addr()].Unadvertised
	})
}

// PlainAddrs returns the IP addresses without interface or zone.
func PlainAddrs(addrs []vipctl.Address) []netip.Addr {
	return slicesx.Map(addrs, func(p vipctl.Address) netip.Addr { return p.Prefix.Addr() })
}

// ZonedAddrs returns the IP addresses in the form that is unique on a host, in which link-local
// addresses have a zone. See vipctl.Address.ScopedAddr.
func ZonedAddrs(addrs []vipctl.Address) []netip.Addr {
	return slicesx.Map(addrs, vipctl.Address.ScopedAddr)
}

// Earliest returns the earliest nonzero instant, or zero if there is none.
func Earliest(instants ...election.Instant) (earliest election.Instant) {
	for _, at := range instants {
		if at != 0 && (earliest == 0 || at < earliest) {
			earliest = at
		}
	}
	return earliest
}

// IfFuture returns at if it is after now, and zero otherwise.
func IfFuture(now, at election.Instant) election.Instant {
	if at > now {
		return at
	}
	return 0
}

// PartitionAddrs splits addrs into those that the group keeps under its new definition and those
// that it loses. An address whose prefix length or settings change on the same interface is kept,
// and returned with the new ones.
func PartitionAddrs(addrs []vipctl.Address, def fsm.Group) (kept, removed []vipctl.Address) {
	for _, old := range addrs {
		if updated, ok := updateAddress(old, def); ok {
			kept = append(kept, updated)
		} else {
			removed = append(removed, old)
		}
	}
	return kept, removed
}

// SameAttachment reports whether two definitions of a group attach its VIPs to the network in the
// same way. Only then can an owner keep serving some VIPs while others are added or removed.
func SameAttachment(a, b *fsm.Group) bool {
	return a.Interface == b.Interface && a.UsesBGP() == b.UsesBGP() && a.VMAC == b.VMAC && a.Preempt == b.Preempt &&
		SameVRRP(a.VRRP, b.VRRP)
}

// updateAddress returns old as def configures it. ok is false if def lacks the address, or may
// assign it to another interface.
func updateAddress(old vipctl.Address, def fsm.Group) (updated vipctl.Address, ok bool) {
	addr := old.Prefix.Addr()
	prefix, found := slicesx.Find(def.Addresses, func(p netip.Prefix) bool { return p.Addr() == addr })
	if !found {
		return updated, false
	}
	updated = AddressOnLink(def, old.Link, prefix)
	// The configured interface name is part of a link-local address's identity.
	namesCurrentLink := def.InterfaceOf(addr) == old.Link && !fsm.IsIPv6LinkLocal(addr)
	return updated, updated.Spec.Interface == old.Spec.Interface || namesCurrentLink
}

// OtherNodeOwnsAny reports whether a group that is assigned to another node contains one of addrs.
// That group would have to wait for as long as the voters remember this node's lease on the
// address. Only a release message makes them forget a lease early, and it always covers a whole
// group.
func OtherNodeOwnsAny(st *fsm.State, self fsm.InstanceID, addrs []vipctl.Address) bool {
	return slices.ContainsFunc(st.Document.Groups, func(o fsm.Group) bool {
		owner := st.Assignments[o.Name].Owner
		return !owner.IsZero() && owner != self &&
			slices.ContainsFunc(addrs, func(p vipctl.Address) bool {
				return slices.Contains(o.Addrs(), p.Prefix.Addr())
			})
	})
}

// SendCutoff returns the instant, shortly before the lease deadline, after which this node sends
// nothing more for a group. The margin keeps a frame that is still in a transmit queue from leaving
// after the first frames of the next owner.
//
//quorate:rule no-announcement-near-deadline
func SendCutoff(deadline election.Instant) election.Instant {
	return deadline.Add(-election.AnnounceDeadlineMargin)
}
