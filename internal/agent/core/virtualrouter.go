package core

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vrrpcompat"
)

// A VirtualRouter is one VRRP virtual router of a group on this host. A group has one per interface
// and address family, or with vrrp.interface one per address family.
type VirtualRouter struct {
	// Link is the interface on which adverts are sent and received. With a virtual MAC interface,
	// Link is the parent interface.
	Link string
	vrrpcompat.VirtualRouter
}

// VirtualRouters returns the virtual routers of a group with the given addresses, in the order of
// the cluster configuration. A group without a VRRP ID has none.
func VirtualRouters(v fsm.VRRP, addrs []vipctl.Address) ([]VirtualRouter, error) {
	if v.ID == 0 {
		return nil, nil
	}
	var out []VirtualRouter
next:
	for _, p := range addrs {
		addr := p.Prefix.Addr()
		link := cmp.Or(v.Interface, p.Link)
		for i := range out {
			if out[i].Link == link && out[i].Family == vrrpcompat.FamilyOf(addr) {
				out[i].Addresses = append(out[i].Addresses, addr)
				continue next
			}
		}
		r, err := newVirtualRouter(v, addr)
		if err != nil {
			return nil, fmt.Errorf("virtual router %d: %w", v.ID, err)
		}
		out = append(out, VirtualRouter{Link: link, VirtualRouter: r})
	}
	for i := range out {
		if err := out[i].Validate(); err != nil {
			return nil, fmt.Errorf("interface %s: %w", out[i].Link, err)
		}
	}
	return out, nil
}

// newVirtualRouter returns a virtual router with addr as its first address. VRRP version 2 and its
// password apply only to IPv4.
func newVirtualRouter(v fsm.VRRP, addr netip.Addr) (r vrrpcompat.VirtualRouter, err error) {
	r = vrrpcompat.VirtualRouter{
		VRID:      vrrpcompat.VRID(v.ID),
		Family:    vrrpcompat.FamilyOf(addr),
		Version:   vrrpcompat.Version(v.Version),
		AlsoV2:    v.AlsoV2 && addr.Is4(),
		Addresses: []netip.Addr{addr},
	}
	r.Interval, err = vrrpcompat.IntervalOf(r.Version, v.Interval)
	if err == nil && v.Password != "" && addr.Is4() {
		r.Auth, err = vrrpcompat.SimplePassword(v.Password)
	}
	return r, err
}

// AdvertisesInterval reports whether a node with the settings v states the given interval in its
// adverts from the address from.
func AdvertisesInterval(v fsm.VRRP, from netip.Addr, interval vrrpcompat.Centis) bool {
	r, err := newVirtualRouter(v, from)
	if err != nil {
		return false
	}
	return slices.ContainsFunc(r.Adverts(vrrpcompat.Priority(v.Priority)), func(a vrrpcompat.Advert) bool {
		return a.Interval == interval
	})
}

// SameVRRP reports whether two VRRP configurations are equal.
func SameVRRP(a, b fsm.VRRP) bool {
	return a.ID == b.ID && a.Version == b.Version && a.AlsoV2 == b.AlsoV2 && a.Priority == b.Priority &&
		a.Interval == b.Interval && a.Checksum == b.Checksum && a.Password == b.Password &&
		a.Outranked == b.Outranked && a.Interface == b.Interface && slices.Equal(a.Unicast, b.Unicast)
}

// RouterAddrs returns the subset of addrs that belongs to the virtual router.
func RouterAddrs(addrs []vipctl.Address, v VirtualRouter) (out []vipctl.Address) {
	listed := slicesx.Set(v.Addresses)
	for _, p := range addrs {
		if listed[p.Prefix.Addr()] {
			out = append(out, p)
		}
	}
	return out
}

// AdvertPeers returns the unicast peers of one address family. If there are none, it returns the
// zero address, which stands for the multicast group.
func AdvertPeers(v fsm.VRRP, family vrrpcompat.Family) (out []netip.Addr) {
	for _, p := range v.Unicast {
		if vrrpcompat.FamilyOf(p.Addr) == family {
			out = append(out, p.Addr)
		}
	}
	if len(out) == 0 {
		out = []netip.Addr{{}}
	}
	return out
}
