package collect

import (
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// A subnetMap finds VIPs that are configured on one interface but belong to the LAN of another.
// Linux answers ARP for such a VIP on both, so the mistake shows only in a takeover, which is
// announced on the wrong LAN.
type subnetMap struct {
	links map[int]netlink.Link // by index
	// own has the host's addresses by interface index, without VIPs and link-local addresses. An
	// owner and a standby therefore get the same result.
	own map[int][]netip.Prefix
	// lans lists the Ethernet interfaces that are running and have addresses in own.
	lans []netlink.Link
}

// readSubnetMap reads the host's interfaces and addresses. If that fails, the map finds nothing.
func readSubnetMap(uses []InterfaceUse) subnetMap {
	links, linkErr := rtnetlink.Dump("interfaces", netlink.LinkList)
	addrs, addrErr := listAddrs(nil, netlink.FAMILY_ALL)
	if linkErr != nil || addrErr != nil {
		return subnetMap{}
	}
	isVIP := map[netip.Addr]bool{}
	for _, u := range uses {
		for _, vip := range u.VIPs {
			isVIP[vip] = true
		}
	}
	m := subnetMap{links: map[int]netlink.Link{}, own: map[int][]netip.Prefix{}}
	for _, a := range addrs {
		if p := toPrefix(a.IPNet); !isVIP[p.Addr()] && !p.Addr().IsLinkLocalUnicast() {
			m.own[a.LinkIndex] = append(m.own[a.LinkIndex], p)
		}
	}
	for _, l := range links {
		a := l.Attrs()
		m.links[a.Index] = l
		hasNeighbors := a.RawFlags&unix.IFF_LOWER_UP != 0 && a.RawFlags&unix.IFF_NOARP == 0
		if isEthernet(l) && hasNeighbors && len(m.own[a.Index]) > 0 {
			m.lans = append(m.lans, l)
		}
	}
	return m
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
	for _, other := range m.lans {
		if m.vrf(l) != m.vrf(other) || m.shareLAN(l, other) {
			continue
		}
		for _, subnet := range m.own[other.Attrs().Index] {
			if found := vipsInSubnet(vips, subnet); len(found) > 0 {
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
	return m.segment(a) == m.segment(b) || slices.ContainsFunc(m.own[a.Attrs().Index], overlapsB)
}

// maxLinkDepth limits how many stacked interfaces segment follows.
const maxLinkDepth = 8

// segment returns the index of the bridge, bond or NIC through which l is attached to its LAN. A
// VLAN interface is a segment of its own.
func (m subnetMap) segment(l netlink.Link) int {
	for range maxLinkDepth {
		a := l.Attrs()
		master := m.links[a.MasterIndex]
		parent := m.links[a.ParentIndex] // for a veth, its peer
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
func (m subnetMap) vrf(l netlink.Link) int {
	if master := m.links[l.Attrs().MasterIndex]; master != nil && master.Type() == "vrf" {
		return master.Attrs().Index
	}
	return 0
}
