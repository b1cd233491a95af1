// Package linktopo finds out which devices of a host are on one link, and which lead to other hosts, by what the kernel says of them.
package linktopo

import (
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

// Inside returns the devices that, as far as is known, do not lead to other hosts. These are the ports of a bridge,
// whose own frames are judged at the bridge, the pairs and taps of containers and virtual machines, bridges that have
// no other ports, and devices that lead nowhere. The ports of a bond count as devices of their own, because in some
// modes the bond's driver answers ARP on a port.
func HostInternal(list []netlink.Link) map[int]bool {
	kind, inside := map[int]string{}, map[int]bool{}
	for _, l := range list {
		kind[l.Attrs().Index] = l.Type()
	}
	uplink := map[int]bool{} // bridges with a port that leads elsewhere
	for _, l := range list {
		a := l.Attrs()
		bridged := kind[a.MasterIndex] == "bridge" || kind[a.MasterIndex] == "openvswitch"
		switch l.Type() {
		case "veth", "dummy", "ifb", "nlmon", "tuntap", "tun", "netkit":
			inside[a.Index] = a.RawFlags&unix.IFF_POINTOPOINT == 0 // a tunnel of the IP layer, such as a VPN's, leads to other hosts
		default:
			inside[a.Index] = bridged
			uplink[a.MasterIndex] = uplink[a.MasterIndex] || bridged
		}
	}
	for index, k := range kind {
		if k == "bridge" && !uplink[index] {
			inside[index] = true
		}
	}
	return inside
}

// Elsewhere returns every device that shares no link with the named ones. What stands there under the number of one of the
// cluster's link-local addresses is another address. While a named device is missing, it may be any, and the value is false.
//
//quorate:rule other-link
func OtherLinks(list []netlink.Link, names []string) map[vipctl.Place]bool {
	sets, own := groupByLink(list), map[int]bool{1: true} // the loopback device, which has this number everywhere, is on no link
	ports, missing := map[int][]int{}, slicesx.Set(names)
	for _, l := range list {
		a := l.Attrs()
		ports[a.MasterIndex] = append(ports[a.MasterIndex], a.Index)
		for _, name := range append([]string{a.Name}, a.AltNames...) {
			if missing[name] {
				own[sets.find(a.Index)] = true
				delete(missing, name)
			}
		}
	}
	inside, out := HostInternal(list), map[vipctl.Place]bool{}
	for _, l := range list {
		a := l.Attrs()
		if own[sets.find(a.Index)] {
			continue
		}
		bridge := l.Type() == "bridge" || a.MasterIndex != 0 // the other end of a pair by itself may be on any LAN
		out[vipctl.Place{Index: a.Index}] = inside[a.Index] && bridge && len(missing) == 0
		vlan, is := l.(*netlink.Vlan)
		if !is || vlan.VlanProtocol == netlink.VLAN_PROTOCOL_8021AD {
			continue
		}
		below := []int{a.ParentIndex} // its frames leave by this device, or by one of the ports that this has
		for i := 0; i < len(below); i++ {
			out[vipctl.Place{Index: below[i], VLAN: vlan.VlanId}] = false
			below = append(below, ports[below[i]]...)
		}
	}
	return out
}

// links has for each device another one on the same link, or the device itself.
type linkSets map[int]int

// linksOf finds out which devices are on one link, because the host passes frames between them without a router: a bridge or
// bond with its ports, what stands on a device with a hardware address of its own, and the two ends of a pair. A VLAN is a link of
// its own. The kernel does not say what Open vSwitch connects, so all of that counts as one link.
func groupByLink(list []netlink.Link) linkSets {
	sets, kind, ovs := linkSets{}, map[int]string{}, 0
	for _, l := range list {
		sets[l.Attrs().Index], kind[l.Attrs().Index] = l.Attrs().Index, l.Type()
	}
	for _, l := range list {
		a := l.Attrs()
		if kind[a.MasterIndex] != "vrf" { // that routes between its ports
			sets.union(a.Index, a.MasterIndex)
		}
		switch l.Type() {
		case "macvlan", "macvtap", "ipvlan", "ipvtap", "veth":
			if a.NetNsID < 0 { // else the number is that of a device in another namespace
				sets.union(a.Index, a.ParentIndex)
			}
		case "openvswitch":
			sets.union(a.Index, ovs)
			ovs = a.Index
		}
	}
	return sets
}

// find returns the device that stands for the link.
func (s linkSets) find(index int) int {
	for s[index] != index {
		s[index] = s[s[index]]
		index = s[index]
	}
	return index
}

// join notes that two devices are on one link, if there are both.
func (s linkSets) union(a, b int) {
	if _, ok := s[b]; ok {
		s[s.find(a)] = s.find(b)
	}
}
