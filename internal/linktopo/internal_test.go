package linktopo

import (
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

func TestInternal(t *testing.T) {
	up := func(index int, name string, master int) netlink.LinkAttrs {
		return netlink.LinkAttrs{Index: index, Name: name, MasterIndex: master, RawFlags: unix.IFF_UP}
	}
	address := func(index int, prefix string) Address { return Address{index, netip.MustParsePrefix(prefix)} }
	host := Host{
		Links: []netlink.Link{
			&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 1, Name: "lo", RawFlags: unix.IFF_LOOPBACK}},
			&netlink.Device{LinkAttrs: up(2, "NIC", 0)},
			&netlink.Bridge{LinkAttrs: up(3, "container bridge", 0)},
			&netlink.Veth{LinkAttrs: up(4, "port of the container bridge", 3)},
			&netlink.Bridge{LinkAttrs: up(5, "LAN bridge", 0)},
			&netlink.Device{LinkAttrs: up(6, "NIC in the LAN bridge", 5)},
			&netlink.Veth{LinkAttrs: up(7, "guest on the LAN bridge", 5)},
			&netlink.Veth{LinkAttrs: up(8, "pod", 0)},
			&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Index: 9, Name: "veth that is down"}},
			&netlink.Veth{LinkAttrs: up(10, "veth in a VIP's subnet", 0)},
			&netlink.Veth{LinkAttrs: up(11, "veth with a VIP", 0)},
			&netlink.Veth{LinkAttrs: up(12, "veth that a group names", 0)},
			&netlink.Tuntap{LinkAttrs: netlink.LinkAttrs{
				Index: 13, Name: "VPN", RawFlags: unix.IFF_UP | unix.IFF_POINTOPOINT,
			}},
		},
		Addresses: []Address{
			address(1, "192.0.2.200/32"), // on a real server
			address(3, "172.17.0.1/16"),
			address(8, "192.0.2.201/32"),
			address(10, "192.0.2.250/24"),
			address(11, "2001:db8::200/128"),
		},
		Uplinks: map[int]bool{12: true},
		VIPs:    []netip.Addr{netip.MustParseAddr("192.0.2.200"), netip.MustParseAddr("2001:db8::200")},
	}
	var got []string
	for _, l := range host.Internal() {
		got = append(got, l.Attrs().Name)
	}
	want := []string{"lo", "container bridge", "port of the container bridge", "pod"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("Internal() differs (-want +got):\n%s", diff)
	}
}
