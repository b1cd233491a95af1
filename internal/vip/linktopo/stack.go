package linktopo

import "github.com/vishvananda/netlink"

// Stack returns the names of base and of all interfaces that receive packets through it: the bridge
// or bond of which it is a port, its VLAN, macvlan and ipvlan interfaces, and in turn theirs.
func Stack(list []netlink.Link, base netlink.Link) (names []string) {
	stack := []netlink.Link{base}
	seen := map[int]bool{base.Attrs().Index: true}
	for i := 0; i < len(stack); i++ {
		names = append(names, stack[i].Attrs().Name)
		for _, l := range list {
			if index := l.Attrs().Index; !seen[index] && isDirectlyAbove(l, stack[i]) {
				seen[index] = true
				stack = append(stack, l)
			}
		}
	}
	return names
}

func isDirectlyAbove(upper, lower netlink.Link) bool {
	a := upper.Attrs()
	if lower.Attrs().MasterIndex == a.Index {
		return true
	}
	switch upper.Type() {
	case "vlan", "macvlan", "macvtap", "ipvlan", "ipvtap":
		// With a NetNsID, ParentIndex refers to another namespace.
		return a.NetNsID < 0 && a.ParentIndex == lower.Attrs().Index
	}
	return false
}
