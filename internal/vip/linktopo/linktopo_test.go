package linktopo

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/vipctl"
)

// TestOtherLinks has the devices of several hosts. The cluster has fe80::1 on the device "lan", so
// that address is somebody else's on every device that is named, and in doubt on no other.
func TestOtherLinks(t *testing.T) {
	at := func(index int, name string, master, parent int) netlink.LinkAttrs {
		a := netlink.NewLinkAttrs()
		a.Index = index
		a.Name = name
		a.MasterIndex = master
		a.ParentIndex = parent
		return a
	}
	of := func(a netlink.LinkAttrs, netns int) netlink.LinkAttrs { a.NetNsID = netns; return a }
	lo := &netlink.Device{LinkAttrs: at(1, "lo", 0, 0)}
	for name, c := range map[string]struct {
		devices []netlink.Link
		want    map[vipctl.InterfaceVLAN]bool // by whether the device leads to no other host
	}{
		"the bridge of containers, whose other ends have the numbers of devices here": {[]netlink.Link{lo,
			&netlink.Device{LinkAttrs: at(2, "lan", 0, 0)}, &netlink.Bridge{LinkAttrs: at(3, "docker0", 0, 0)},
			&netlink.Veth{LinkAttrs: of(at(4, "c0", 3, 2), 0)}},
			map[vipctl.InterfaceVLAN]bool{{Index: 3}: true, {Index: 4}: true}},
		"a host whose card has another name": {[]netlink.Link{lo, &netlink.Veth{LinkAttrs: of(at(2, "eth0", 0, 0), 0)}},
			map[vipctl.InterfaceVLAN]bool{{Index: 2}: false}},
		"a bridge with the card as its port": {
			[]netlink.Link{lo,
				&netlink.Device{LinkAttrs: at(2, "lan", 3, 0)}, &netlink.Bridge{LinkAttrs: at(3, "docker0", 0, 0)}},
			map[vipctl.InterfaceVLAN]bool{},
		},
		"the cluster's address on the bridge": {
			[]netlink.Link{lo,
				&netlink.Device{LinkAttrs: at(2, "eth0", 3, 0)}, &netlink.Bridge{LinkAttrs: at(3, "lan", 0, 0)}},
			map[vipctl.InterfaceVLAN]bool{},
		},
		"two bridges with a cable between them": {
			[]netlink.Link{lo,
				&netlink.Bridge{LinkAttrs: at(2, "lan", 0, 0)}, &netlink.Bridge{LinkAttrs: at(3, "other", 0, 0)},
				&netlink.Veth{LinkAttrs: at(4, "a", 2, 5)}, &netlink.Veth{LinkAttrs: at(5, "b", 3, 4)}},
			map[vipctl.InterfaceVLAN]bool{},
		},
		"a device with a hardware address of its own on the card": {
			[]netlink.Link{lo,
				&netlink.Device{LinkAttrs: at(2, "lan", 0, 0)}, &netlink.Macvlan{LinkAttrs: at(3, "vrrp", 0, 2)}},
			map[vipctl.InterfaceVLAN]bool{},
		},
		"VLANs on a bond": {
			[]netlink.Link{lo,
				&netlink.Device{LinkAttrs: at(2, "eth0", 3, 0)}, &netlink.Bond{LinkAttrs: at(3, "bond0", 0, 0)},
				&netlink.Vlan{LinkAttrs: at(4, "lan", 0, 3), VlanId: 10}, &netlink.Vlan{
					LinkAttrs: at(5, "bond0.20", 0, 3),
					VlanId:    20,
				}},
			map[vipctl.InterfaceVLAN]bool{
				{Index: 2}:           false,
				{Index: 3}:           false,
				{Index: 5}:           false,
				{Index: 2, VLAN: 20}: false,
				{Index: 3, VLAN: 20}: false,
			},
		},
		"two cards in one VRF": {[]netlink.Link{lo,
			&netlink.Device{LinkAttrs: at(2, "lan", 4, 0)}, &netlink.Device{LinkAttrs: at(3, "eth1", 4, 0)},
			&netlink.Vrf{LinkAttrs: at(4, "blue", 0, 0)}},
			map[vipctl.InterfaceVLAN]bool{{Index: 3}: false, {Index: 4}: false}},
		"what Open vSwitch connects": {[]netlink.Link{lo,
			&netlink.GenericLink{LinkAttrs: at(2, "ovs-system", 0, 0), LinkType: "openvswitch"},
			&netlink.Device{LinkAttrs: at(3, "eth0", 2, 0)},
			&netlink.GenericLink{LinkAttrs: at(4, "lan", 0, 0), LinkType: "openvswitch"}, &netlink.GenericLink{
				LinkAttrs: at(5, "br-int", 0, 0),
				LinkType:  "openvswitch",
			}},
			map[vipctl.InterfaceVLAN]bool{}},
	} {
		if d := cmp.Diff(c.want, OtherLinks(c.devices, []string{"lan"})); d != "" {
			t.Errorf("%s: -want +got\n%s", name, d)
		}
	}
}
