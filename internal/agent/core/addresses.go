package core

import (
	"net/netip"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

// LoopbackDevice is where a routed group has its addresses, unless the document names another device.
const LoopbackDevice = "lo"

// Without returns what this holding has and the other has not.
func (r Resources) Without(o Resources) Resources {
	return Resources{Addrs: slicesx.Difference(r.Addrs, o.Addrs), RoutesAndRules: slicesx.Difference(r.RoutesAndRules, o.RoutesAndRules)}
}

// Empty reports whether the holding has nothing in it.
func (r Resources) IsEmpty() bool { return len(r.Addrs)+len(r.RoutesAndRules) == 0 }

// Companions returns what goes with the addresses of a group.
func RoutesAndRules(def *fsm.Group) (all []RouteOrRule) {
	for _, r := range def.Routes {
		all = append(all, r)
	}
	for _, r := range def.Rules {
		all = append(all, r)
	}
	return all
}

// AddressOn returns one of the group's addresses on a device, with the settings that the document gives to it.
func AddressOnLink(def fsm.Group, link string, p netip.Prefix) vipctl.Address {
	spec := def.Standing(p.Addr())
	if fsm.OneLink(p.Addr()) {
		spec.Interface = def.DeviceOf(p.Addr())
	}
	return vipctl.Address{Link: link, Prefix: p, Spec: spec}
}

// Advertised returns the addresses that VRRP adverts list.
func AdvertisedAddrs(def fsm.Group, addrs []vipctl.Address) []vipctl.Address {
	if len(def.Specs) == 0 {
		return addrs
	}
	return slices.DeleteFunc(slices.Clone(addrs), func(p vipctl.Address) bool { return def.Specs[p.Prefix.Addr()].Unadvertised })
}

// AddrsOf returns the addresses without their devices.
func PlainAddrs(addrs []vipctl.Address) []netip.Addr {
	return slicesx.Map(addrs, func(p vipctl.Address) netip.Addr { return p.Prefix.Addr() })
}

// OnLinks returns them as a host tells them apart: see vipctl.Address.OnLink.
func ZonedAddrs(addrs []vipctl.Address) []netip.Addr {
	return slicesx.Map(addrs, vipctl.Address.OnLink)
}

// First returns the earliest instant of those that are not zero, or zero if all are.
func Earliest(instants ...election.Instant) (earliest election.Instant) {
	for _, at := range instants {
		if at != 0 && (earliest == 0 || at < earliest) {
			earliest = at
		}
	}
	return earliest
}

// Later returns the instant at if it is still to come, or else zero.
func IfFuture(now, at election.Instant) election.Instant {
	if at > now {
		return at
	}
	return 0
}

// Divide splits the addresses into those that the group keeps by its new definition, and those that it loses. An
// address whose settings change on the same device stays, and gets the new settings there.
func PartitionAddrs(addrs []vipctl.Address, def fsm.Group) (kept, removed []vipctl.Address) {
	for _, p := range addrs {
		if spec := AddressOnLink(def, p.Link, p.Prefix).Spec; slices.Contains(def.Addresses, p.Prefix) && spec.Interface == p.Spec.Interface {
			p.Spec = spec
			kept = append(kept, p)
		} else {
			removed = append(removed, p)
		}
	}
	return kept, removed
}

// OthersOwn reports whether another node holds, or will hold, a group that gets one of these addresses. That group
// would have to wait until the voters' notes of our lease have run out. Only a release ends notes sooner, and it is
// always for a whole group.
func OtherNodeOwnsAny(st *fsm.State, self fsm.InstanceID, addrs []vipctl.Address) bool {
	return slices.ContainsFunc(st.Document.Groups, func(o fsm.Group) bool {
		owner := st.Assignments[o.Name].Owner
		return !owner.IsZero() && owner != self && slices.ContainsFunc(addrs, func(p vipctl.Address) bool { return slices.Contains(o.Addrs(), p.Prefix.Addr()) })
	})
}

// QuietFrom returns the instant, shortly before the deadline, after which this node sends nothing more for the group. A
// frame that waits in a queue below the fence must not leave after the first frames of the next owner.
//
//quorate:rule announce-guard
func SendCutoff(deadline election.Instant) election.Instant {
	return deadline.Add(-election.AnnounceGuard)
}
