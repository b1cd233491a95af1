// Package linktopo derives a host's layer 2 topology from the kernel's list of interfaces: which
// interfaces are on the same link, and which lead to other hosts.
package linktopo

import (
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

// HostInternal maps interface indexes to true for the interfaces that, as far as can be told, do
// not lead to other hosts:
//
//   - bridge ports, because the host's own frames are filtered at the bridge
//   - veth pairs and taps of containers and virtual machines
//   - bridges that have only such ports
//   - interfaces that lead nowhere, such as dummy interfaces
//
// Bond ports are treated as independent interfaces, because in some modes the bonding driver
// replies to ARP directly on a port.
func HostInternal(list []netlink.Link) map[int]bool {
	kind := map[int]string{}
	inside := map[int]bool{}
	for _, l := range list {
		kind[l.Attrs().Index] = l.Type()
	}
	uplink := map[int]bool{} // bridges with a port that leads off the host
	for _, l := range list {
		a := l.Attrs()
		bridged := kind[a.MasterIndex] == "bridge" || kind[a.MasterIndex] == "openvswitch"
		if isVirtualType(l) {
			inside[a.Index] = a.RawFlags&unix.IFF_POINTOPOINT == 0 // a VPN leads to other hosts
		} else {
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

// OtherLinks returns, as map keys, the interfaces and VLANs that share no layer 2 link with the
// named interfaces. Link-local addresses are scoped to a link, so an address on one of them is
// never a VIP of the cluster, even if it has the same value.
//
// A value is true if the interface is a bridge or bridge port that is known not to lead to other
// hosts. All values are false while a named interface is missing, because any interface could turn
// out to be that one.
//
//quorate:rule link-local-exempt-only-on-other-link
func OtherLinks(list []netlink.Link, names []string) map[vipctl.InterfaceVLAN]bool {
	sets := groupByLink(list)
	// The loopback interface always has index 1 and is on no link.
	own := map[int]bool{1: true}
	ports := map[int][]int{}
	missing := slicesx.Set(names)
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
	inside := HostInternal(list)
	out := map[vipctl.InterfaceVLAN]bool{}
	for _, l := range list {
		a := l.Attrs()
		if own[sets.find(a.Index)] {
			continue
		}
		// Only bridges and their ports can be known to stay inside the host. The peer of a
		// standalone veth could be on any LAN.
		bridge := l.Type() == "bridge" || a.MasterIndex != 0
		out[vipctl.InterfaceVLAN{Index: a.Index}] = inside[a.Index] && bridge && len(missing) == 0
		vlan, is := l.(*netlink.Vlan)
		if !is || vlan.VlanProtocol == netlink.VLAN_PROTOCOL_8021AD {
			continue
		}
		// The VLAN's frames leave through its parent or one of the parent's ports.
		below := []int{a.ParentIndex}
		for i := 0; i < len(below); i++ {
			out[vipctl.InterfaceVLAN{Index: below[i], VLAN: vlan.VlanId}] = false
			below = append(below, ports[below[i]]...)
		}
	}
	return out
}

// linkSets is a union-find structure over interface indexes. It maps each interface to another one
// on the same link, or to itself if it represents the link.
type linkSets map[int]int

// groupByLink groups the interfaces between which the host forwards frames without routing: a
// bridge or bond and its ports, a macvlan or ipvlan interface and its parent, and the two ends of a
// veth pair. A VLAN is a separate link. The kernel does not expose the topology of Open vSwitch, so
// all of its interfaces count as one link.
func groupByLink(list []netlink.Link) linkSets {
	sets := linkSets{}
	kind := map[int]string{}
	ovs := 0
	for _, l := range list {
		index := l.Attrs().Index
		sets[index] = index
		kind[index] = l.Type()
	}
	for _, l := range list {
		a := l.Attrs()
		if kind[a.MasterIndex] != "vrf" { // a VRF routes between its ports
			sets.union(a.Index, a.MasterIndex)
		}
		switch l.Type() {
		case "macvlan", "macvtap", "ipvlan", "ipvtap", "veth":
			if a.NetNsID < 0 { // otherwise ParentIndex refers to another namespace
				sets.union(a.Index, a.ParentIndex)
			}
		case "openvswitch":
			sets.union(a.Index, ovs)
			ovs = a.Index
		}
	}
	return sets
}

// find returns the union-find representative of the interfaces that are on the same link as the
// given one.
func (s linkSets) find(index int) int {
	for s[index] != index {
		s[index] = s[s[index]]
		index = s[index]
	}
	return index
}

// union records that interfaces a and b are on the same layer 2 link. It does nothing if b is
// unknown.
func (s linkSets) union(a, b int) {
	if _, ok := s[b]; ok {
		s[s.find(a)] = s.find(b)
	}
}
