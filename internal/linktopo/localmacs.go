package linktopo

import (
	"maps"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/vipctl"
)

// LocalMACs collects the MAC addresses that an interface reaches without leaving the host: those of
// the host itself, of its macvlan interfaces in any namespace, and of the containers and virtual
// machines on the interface's bridge. It keeps none of the addresses that a bridge has learned from
// a physical uplink or a tunnel.
type LocalMACs struct {
	remote []vipctl.MAC
	own    map[vipctl.MAC]bool
	guests map[int][]vipctl.MAC // has a key for each bridge port that may lead to guests
}

// NewLocalMACs starts the collection for the interface with the given index. A veth or tap can also
// be the uplink of a bridge. It is recognized by leading to one of the addresses in remote.
func NewLocalMACs(list []netlink.Link, index int, remote []vipctl.MAC) *LocalMACs {
	m := &LocalMACs{remote: remote, own: map[vipctl.MAC]bool{}, guests: map[int][]vipctl.MAC{}}
	bridge := lowestInterface(list, index)
	for _, l := range list {
		if l.Attrs().MasterIndex == bridge && isVirtualType(l) {
			m.guests[l.Attrs().Index] = nil
		}
		if mac, ok := vipctl.MACOf(l.Attrs().HardwareAddr); ok {
			m.own[mac] = true
		}
	}
	return m
}

// AddEntry processes an entry of the forwarding database ("bridge fdb show").
func (m *LocalMACs) AddEntry(entry netlink.Neigh) {
	mac, ok := vipctl.MACOf(entry.HardwareAddr)
	if !ok {
		return
	}
	// A permanent entry with an IP address is for the far end of a tunnel.
	if entry.State&netlink.NUD_PERMANENT != 0 && entry.IP == nil {
		m.own[mac] = true
	}
	if slices.Contains(m.remote, mac) {
		delete(m.guests, entry.LinkIndex)
	}
	if macs, isGuestPort := m.guests[entry.LinkIndex]; isGuestPort {
		m.guests[entry.LinkIndex] = append(macs, mac)
	}
}

// All returns the local addresses. Call AddEntry for the whole forwarding database first.
func (m *LocalMACs) All() map[vipctl.MAC]bool {
	all := maps.Clone(m.own)
	for _, macs := range m.guests {
		for _, mac := range macs {
			all[mac] = true
		}
	}
	return all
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
