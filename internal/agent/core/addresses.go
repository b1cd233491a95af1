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
// that it loses. An address whose settings change on the same interface is kept, and returned with
// the new settings.
func PartitionAddrs(addrs []vipctl.Address, def fsm.Group) (kept, removed []vipctl.Address) {
	for _, p := range addrs {
		spec := AddressOnLink(def, p.Link, p.Prefix).Spec
		if slices.Contains(def.Addresses, p.Prefix) && spec.Interface == p.Spec.Interface {
			p.Spec = spec
			kept = append(kept, p)
		} else {
			removed = append(removed, p)
		}
	}
	return kept, removed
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
