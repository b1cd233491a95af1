package linktopo

import (
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/vipctl"
)

// LocalMACs returns the MAC addresses that an interface reaches without leaving the host: those of
// the host itself, of its macvlan interfaces in any namespace, and of the containers and virtual
// machines on the interface's bridge. fdb is the forwarding database ("bridge fdb show").
//
// A veth or tap can also be the uplink of a bridge. It is recognized by leading to one of the
// addresses in remote.
func LocalMACs(list []netlink.Link, fdb []netlink.Neigh, index int, remote []vipctl.MAC) map[vipctl.MAC]bool {
	local := map[vipctl.MAC]bool{}
	bridge := lowestInterface(list, index)
	guestPorts := map[int]bool{}
	for _, l := range list {
		guestPorts[l.Attrs().Index] = l.Attrs().MasterIndex == bridge && isVirtualType(l)
		if mac, ok := vipctl.MACOf(l.Attrs().HardwareAddr); ok {
			local[mac] = true
		}
	}
	for _, entry := range fdb {
		if mac, ok := vipctl.MACOf(entry.HardwareAddr); ok && slices.Contains(remote, mac) {
			delete(guestPorts, entry.LinkIndex)
		}
	}
	for _, entry := range fdb {
		// A permanent entry with an IP address is for the far end of a tunnel.
		isOwn := entry.State&netlink.NUD_PERMANENT != 0 && entry.IP == nil
		if mac, ok := vipctl.MACOf(entry.HardwareAddr); ok && (isOwn || guestPorts[entry.LinkIndex]) {
			local[mac] = true
		}
	}
	return local
}

// lowestInterface returns the interface on which a VLAN, macvlan or ipvlan interface is stacked. For
// any other interface it returns index.
func lowestInterface(list []netlink.Link, index int) int {
	for _, l := range list {
		a := l.Attrs()
		isStacked := slices.Contains([]string{"vlan", "macvlan", "ipvlan"}, l.Type())
		if a.Index == index && isStacked && a.NetNsID < 0 {
			return lowestInterface(list, a.ParentIndex)
		}
	}
	return index
}
