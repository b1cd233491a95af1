package linktopo

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/vipctl"
)

// TestOtherLinks covers the interface layouts of several hosts. The cluster's VIP fe80::1 is on the
// interface "lan". On every interface in the result, the same address is unrelated to the VIP.
func TestOtherLinks(t *testing.T) {
	attrs := func(index int, name string, master, parent int) netlink.LinkAttrs {
		a := netlink.NewLinkAttrs()
		a.Index = index
		a.Name = name
		a.MasterIndex = master
		a.ParentIndex = parent
		return a
	}
	peerIn := func(a netlink.LinkAttrs, netns int) netlink.LinkAttrs {
		a.NetNsID = netns
		return a
	}
	lo := &netlink.Device{LinkAttrs: attrs(1, "lo", 0, 0)}
	for name, c := range map[string]struct {
		links []netlink.Link
		want  map[vipctl.InterfaceVLAN]bool // true if the interface leads to no other host
	}{
		"container bridge whose veth peer has the index of a local interface": {
			links: []netlink.Link{
				lo,
				&netlink.Device{LinkAttrs: attrs(2, "lan", 0, 0)},
				&netlink.Bridge{LinkAttrs: attrs(3, "docker0", 0, 0)},
				&netlink.Veth{LinkAttrs: peerIn(attrs(4, "c0", 3, 2), 0)},
			},
			want: map[vipctl.InterfaceVLAN]bool{{Index: 3}: true, {Index: 4}: true},
		},
		"host whose NIC has another name": {
			links: []netlink.Link{lo, &netlink.Veth{LinkAttrs: peerIn(attrs(2, "eth0", 0, 0), 0)}},
			want:  map[vipctl.InterfaceVLAN]bool{{Index: 2}: false},
		},
		"bridge with the NIC as its port": {
			links: []netlink.Link{
				lo,
				&netlink.Device{LinkAttrs: attrs(2, "lan", 3, 0)},
				&netlink.Bridge{LinkAttrs: attrs(3, "docker0", 0, 0)},
			},
			want: map[vipctl.InterfaceVLAN]bool{},
		},
		"VIP on the bridge": {
			links: []netlink.Link{
				lo,
				&netlink.Device{LinkAttrs: attrs(2, "eth0", 3, 0)},
				&netlink.Bridge{LinkAttrs: attrs(3, "lan", 0, 0)},
			},
			want: map[vipctl.InterfaceVLAN]bool{},
		},
		"two bridges joined by a veth pair": {
			links: []netlink.Link{
				lo,
				&netlink.Bridge{LinkAttrs: attrs(2, "lan", 0, 0)},
				&netlink.Bridge{LinkAttrs: attrs(3, "other", 0, 0)},
				&netlink.Veth{LinkAttrs: attrs(4, "a", 2, 5)},
				&netlink.Veth{LinkAttrs: attrs(5, "b", 3, 4)},
			},
			want: map[vipctl.InterfaceVLAN]bool{},
		},
		"macvlan on the NIC": {
			links: []netlink.Link{
				lo,
				&netlink.Device{LinkAttrs: attrs(2, "lan", 0, 0)},
				&netlink.Macvlan{LinkAttrs: attrs(3, "vrrp", 0, 2)},
			},
			want: map[vipctl.InterfaceVLAN]bool{},
		},
		"VLANs on a bond": {
			links: []netlink.Link{
				lo,
				&netlink.Device{LinkAttrs: attrs(2, "eth0", 3, 0)},
				&netlink.Bond{LinkAttrs: attrs(3, "bond0", 0, 0)},
				&netlink.Vlan{LinkAttrs: attrs(4, "lan", 0, 3), VlanId: 10},
				&netlink.Vlan{LinkAttrs: attrs(5, "bond0.20", 0, 3), VlanId: 20},
			},
			want: map[vipctl.InterfaceVLAN]bool{
				{Index: 2}:           false,
				{Index: 3}:           false,
				{Index: 5}:           false,
				{Index: 2, VLAN: 20}: false,
				{Index: 3, VLAN: 20}: false,
			},
		},
		"two NICs in one VRF": {
			links: []netlink.Link{
				lo,
				&netlink.Device{LinkAttrs: attrs(2, "lan", 4, 0)},
				&netlink.Device{LinkAttrs: attrs(3, "eth1", 4, 0)},
				&netlink.Vrf{LinkAttrs: attrs(4, "blue", 0, 0)},
			},
			want: map[vipctl.InterfaceVLAN]bool{{Index: 3}: false, {Index: 4}: false},
		},
		"Open vSwitch": {
			links: []netlink.Link{
				lo,
				&netlink.GenericLink{LinkAttrs: attrs(2, "ovs-system", 0, 0), LinkType: "openvswitch"},
				&netlink.Device{LinkAttrs: attrs(3, "eth0", 2, 0)},
				&netlink.GenericLink{LinkAttrs: attrs(4, "lan", 0, 0), LinkType: "openvswitch"},
				&netlink.GenericLink{LinkAttrs: attrs(5, "br-int", 0, 0), LinkType: "openvswitch"},
			},
			want: map[vipctl.InterfaceVLAN]bool{},
		},
	} {
		if d := cmp.Diff(c.want, OtherLinks(c.links, []string{"lan"})); d != "" {
			t.Errorf("%s: OtherLinks(lan) differs (-want +got):\n%s", name, d)
		}
	}
}
