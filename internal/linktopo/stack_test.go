package linktopo

import (
	"slices"
	"testing"

	"github.com/vishvananda/netlink"
)

func TestSharingNIC(t *testing.T) {
	attrs := func(index int, name string, master, parent, netns int) netlink.LinkAttrs {
		return netlink.LinkAttrs{Index: index, Name: name, MasterIndex: master, ParentIndex: parent, NetNsID: netns}
	}
	links := []netlink.Link{
		&netlink.Device{LinkAttrs: attrs(2, "eth0", 4, 0, -1)},
		&netlink.Device{LinkAttrs: attrs(3, "eth1", 4, 0, -1)},
		&netlink.Bond{LinkAttrs: attrs(4, "bond0", 0, 0, -1)},
		&netlink.Vlan{LinkAttrs: attrs(5, "bond0.10", 0, 4, -1)},
		&netlink.Vlan{LinkAttrs: attrs(6, "bond0.20", 0, 4, -1)},
		&netlink.Vrf{LinkAttrs: attrs(7, "blue", 0, 0, -1)},
		&netlink.Device{LinkAttrs: attrs(8, "eth2", 7, 0, -1)},
		&netlink.Device{LinkAttrs: attrs(9, "eth3", 7, 0, -1)},
		&netlink.Macvlan{LinkAttrs: attrs(10, "mv", 0, 8, -1)},
		&netlink.Macvlan{LinkAttrs: attrs(11, "guest", 0, 8, 0)}, // its parent is in another namespace
	}
	for index, want := range map[int][]string{
		5:  {"bond0", "bond0.20", "eth0", "eth1"},
		8:  {"blue", "mv"},
		10: {"blue", "eth2"},
		11: nil,
	} {
		if got := SharingNIC(links, index); !slices.Equal(got, want) {
			t.Errorf("SharingNIC(%d) = %q, want %q", index, got, want)
		}
	}
}
