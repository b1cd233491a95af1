package linktopo

import (
	"maps"
	"slices"

	"github.com/vishvananda/netlink"
)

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
	return lower.Attrs().MasterIndex == upper.Attrs().Index || parentOf(upper) == lower.Attrs().Index
}

// parentOf returns the index of the interface through which a VLAN, macvlan or ipvlan interface sends,
// or zero for any other interface.
func parentOf(l netlink.Link) int {
	switch l.Type() {
	case "vlan", "macvlan", "macvtap", "ipvlan", "ipvtap":
		if a := l.Attrs(); a.NetNsID < 0 { // with a NetNsID, ParentIndex refers to another namespace
			return a.ParentIndex
		}
	}
	return 0
}

// SharingNIC returns the sorted names of the other interfaces that send through the same NIC, bond or
// bridge as the interface with the given index: those below it, and everything on top of those.
func SharingNIC(list []netlink.Link, index int) (names []string) {
	lowers, uppers := map[int][]int{}, map[int][]int{}
	connect := func(upper, lower int) {
		if upper != 0 && lower != 0 {
			lowers[upper] = append(lowers[upper], lower)
			uppers[lower] = append(uppers[lower], upper)
		}
	}
	for _, l := range list {
		connect(l.Attrs().MasterIndex, l.Attrs().Index)
		connect(l.Attrs().Index, parentOf(l))
	}
	sharing := closure(uppers, slices.Collect(maps.Keys(closure(lowers, []int{index}))))
	for _, l := range list {
		if a := l.Attrs(); sharing[a.Index] && a.Index != index {
			names = append(names, a.Name)
		}
	}
	slices.Sort(names)
	return names
}

// closure returns the indexes in queue, and all that edges leads to from them.
func closure(edges map[int][]int, queue []int) map[int]bool {
	seen := map[int]bool{}
	for ; len(queue) > 0; queue = queue[1:] {
		if index := queue[0]; !seen[index] {
			seen[index] = true
			queue = append(queue, edges[index]...)
		}
	}
	return seen
}
