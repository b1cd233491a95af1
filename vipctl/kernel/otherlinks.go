package kernel

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/linktopo"
	"github.com/quorate/quorate/vipctl"
)

// SetLinkLocalScope sets the callbacks that tell the Kernel which links the cluster's IPv6
// link-local VIPs belong to. On any other link the same address is not a VIP (see
// fsm.IsIPv6LinkLocal). Without SetLinkLocalScope, an address is treated as the same address on
// every interface. Call it before using the Kernel.
//
// linksByAddr returns the link-local VIPs, each with the names of its interfaces. helloSeen reports
// whether an interface has received a hello (see package hello). That shows that the interface is
// connected to a LAN of the cluster, regardless of the host's topology. helloSeen may be nil.
func (k *Kernel) SetLinkLocalScope(linksByAddr func() map[netip.Addr][]string, helloSeen func(device int) bool) {
	k.linkLocal = linksByAddr
	k.helloSeen = helloSeen
}

// isOnOtherLink reports whether a equals one of the cluster's link-local VIPs but is on a different
// link, and is therefore a different address.
func (s *Snapshot) isOnOtherLink(a address) bool {
	if s.k.linkLocal == nil || !fsm.IsIPv6LinkLocal(a.addr()) {
		return false
	}
	if s.linkLocal == nil {
		s.linkLocal = s.k.linkLocal()
	}
	if _, ok := s.linkLocal[a.addr()]; !ok {
		return false
	}
	// On error, assume that the address is on the same link as the link-local VIP.
	places, _ := s.NonClusterLinks()
	if _, ok := places[vipctl.InterfaceVLAN{Index: a.index}]; !ok {
		return false
	}
	s.foundOnOtherLink = true
	helloSeen := s.k.helloSeen != nil && s.k.helloSeen(a.index)
	return !helloSeen || s.isHeldByOtherDaemon(a.addr())
}

// SawVIPOnNonClusterLink reports whether Snapshot.UnmanagedAddrs has come across an address that
// equals one of the cluster's link-local VIPs but is on a different link than that VIP.
func (s *Snapshot) SawVIPOnNonClusterLink() bool { return s.foundOnOtherLink }

// NonClusterLinks returns the interfaces and VLANs that, as far as this host knows, share no link
// with any interface that has a link-local VIP (see SetLinkLocalScope). The map value is true for
// an interface that leads to no other host. The result is empty if the cluster has no link-local
// VIP.
func (s *Snapshot) NonClusterLinks() (map[vipctl.InterfaceVLAN]bool, error) {
	if s.otherLinks != nil || s.k.linkLocal == nil {
		return s.otherLinks, nil
	}
	s.otherLinks = map[vipctl.InterfaceVLAN]bool{}
	names := slices.Concat(slices.Collect(maps.Values(s.k.linkLocal()))...)
	if len(names) == 0 {
		return s.otherLinks, nil
	}
	list, err := s.k.CachedDevices()
	if err != nil {
		return nil, err
	}
	s.otherLinks = linktopo.OtherLinks(list, names)
	return s.otherLinks, nil
}
