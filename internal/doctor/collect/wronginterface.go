package collect

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/doctor"
)

// A subnetMap finds VIPs that are configured on one interface but belong to the LAN of another.
// Linux answers ARP for such a VIP on both, so the mistake shows only in a takeover, which is
// announced on the wrong LAN.
type subnetMap struct {
	// own has the host's addresses by interface index, without VIPs and link-local addresses. An
	// owner and a standby therefore get the same result.
	own map[int][]netip.Prefix
}

func newSubnetMap(host *hostView, uses []InterfaceUse) subnetMap {
	isVIP := map[netip.Addr]bool{}
	for _, u := range uses {
		for _, vip := range u.VIPs {
			isVIP[vip] = true
		}
	}
	m := subnetMap{own: map[int][]netip.Prefix{}}
	for index, prefixes := range host.prefixes {
		for _, p := range prefixes {
			if !isVIP[p.Addr()] && !p.Addr().IsLinkLocalUnicast() {
				m.own[index] = append(m.own[index], p)
			}
		}
	}
	return m
}

// linkByIndex returns the interface with the given index, or nil.
func linkByIndex(index int) netlink.Link {
	if index == 0 {
		return nil
	}
	l, _ := netlink.LinkByIndex(index)
	return l
}

// misplacedVIPs returns those of the VIPs on l that belong to a subnet of another interface, or nil.
// If there are several such subnets, the result covers the first.
func (m subnetMap) misplacedVIPs(vips []netip.Prefix, l netlink.Link) *doctor.MisplacedVIPs {
	own := m.own[l.Attrs().Index]
	// An interface without addresses may be a second NIC on any LAN.
	if !isEthernet(l) || len(own) == 0 {
		return nil
	}
	vips = slices.DeleteFunc(slices.Clone(vips), func(vip netip.Prefix) bool {
		return slices.ContainsFunc(own, vip.Overlaps)
	})
	for _, index := range slices.Sorted(maps.Keys(m.own)) {
		for _, subnet := range m.own[index] {
			found := vipsInSubnet(vips, subnet)
			if len(found) == 0 {
				continue
			}
			if other := linkByIndex(index); other != nil && m.isOnOtherLAN(other, l) {
				return &doctor.MisplacedVIPs{
					VIPs:      found,
					Subnet:    subnet.Masked().String(),
					Interface: other.Attrs().Name,
				}
			}
		}
	}
	return nil
}

// isOnOtherLAN reports whether other is a running Ethernet interface in the VRF of l, but on a
// different LAN.
func (m subnetMap) isOnOtherLAN(other, l netlink.Link) bool {
	flags := other.Attrs().RawFlags
	hasNeighbors := isEthernet(other) && flags&unix.IFF_LOWER_UP != 0 && flags&unix.IFF_NOARP == 0
	return hasNeighbors && vrf(l) == vrf(other) && !m.shareLAN(l, other)
}

// vipsInSubnet returns the VIPs in the subnet, except those that define a smaller subnet within it.
func vipsInSubnet(vips []netip.Prefix, subnet netip.Prefix) (found []string) {
	for _, vip := range vips {
		definesSubnet := !vip.IsSingleIP() && vip.Bits() > subnet.Bits()
		if subnet.Contains(vip.Addr()) && !definesSubnet {
			found = append(found, vip.Addr().String())
		}
	}
	return found
}

// shareLAN reports whether two interfaces have a subnet in common, or are connected within the host.
func (m subnetMap) shareLAN(a, b netlink.Link) bool {
	overlapsB := func(p netip.Prefix) bool { return slices.ContainsFunc(m.own[b.Attrs().Index], p.Overlaps) }
	return segment(a) == segment(b) || slices.ContainsFunc(m.own[a.Attrs().Index], overlapsB)
}

// maxLinkDepth limits how many stacked interfaces segment follows.
const maxLinkDepth = 8

// segment returns the index of the bridge, bond or NIC through which l is attached to its LAN. A
// VLAN interface is a segment of its own.
func segment(l netlink.Link) int {
	for range maxLinkDepth {
		a := l.Attrs()
		master := linkByIndex(a.MasterIndex)
		parent := linkByIndex(a.ParentIndex) // for a veth, its peer
		hasParent := parent != nil && a.NetNsID < 0
		switch {
		case master != nil && master.Type() != "vrf":
			l = master
		case hasParent && (l.Type() == "macvlan" || l.Type() == "ipvlan"):
			l = parent
		case hasParent && l.Type() == "veth" && parent.Attrs().MasterIndex != 0:
			l = parent
		default:
			return a.Index
		}
	}
	return l.Attrs().Index
}

// vrf returns the index of the VRF that l belongs to, or 0. Each VRF has its own address space.
func vrf(l netlink.Link) int {
	if master := linkByIndex(l.Attrs().MasterIndex); master != nil && master.Type() == "vrf" {
		return master.Attrs().Index
	}
	return 0
}
