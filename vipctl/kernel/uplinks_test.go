package kernel

import (
	"errors"
	"net/netip"
	"os"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// TestUplinks checks that interfaces that lead to other hosts are uplinks: the VIP's LAN, a bridge
// with a NIC, and a VPN. Container interfaces and their bridges are not, unless the cluster
// configuration names them.
func TestUplinks(t *testing.T) {
	nstest.RequireRoot(t)
	a := nstest.New(t)
	b := nstest.New(t)
	for _, name := range []string{"eth0", "pod", "port", "named"} {
		nstest.Connect(t, a, name, b, name)
	}
	a.AddAddr(t, "eth0", "10.0.0.1/24")
	a.AddAddr(t, "pod", "172.17.0.1/16")
	a.Run(t, func() error {
		below, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		port, err := netlink.LinkByName("port")
		if err != nil {
			return err
		}
		containers := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "docker0"}}
		newLAN := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}}
		nic := &netlink.Macvlan{
			LinkAttrs: netlink.LinkAttrs{Name: "card", ParentIndex: below.Attrs().Index},
			Mode:      netlink.MACVLAN_MODE_BRIDGE,
		}
		for _, l := range []netlink.Link{containers, newLAN, nic} {
			if err := netlink.LinkAdd(l); err != nil {
				return err
			}
		}
		if err := netlink.LinkSetMaster(port, containers); err != nil {
			return err
		}
		if err := netlink.LinkSetMaster(nic, newLAN); err != nil {
			return err
		}
		return errors.Join(os.WriteFile(sysctlPath("ipv4", "br0", "proxy_arp"), []byte("1"), 0),
			os.WriteFile(sysctlPath("ipv4", "eth0", "proxy_arp_pvlan"), []byte("1"), 0))
	})
	k := open(t, a)
	found, err := k.Uplinks([]netip.Addr{netip.MustParseAddr("10.0.0.200")}, []string{"named"})
	must.Do(t, err)
	var got []string
	for _, u := range found {
		name := u.Name
		if u.Proxies {
			name += " proxies"
		}
		if u.Private {
			name += " privately"
		}
		got = append(got, name)
	}
	slices.Sort(got)
	if want := []string{"br0 proxies", "eth0 proxies privately", "named"}; !slices.Equal(got, want) {
		t.Errorf("Uplinks() = %q, want %q", got, want)
	}

	// The interface "pod" has the link-local VIP too, so it may lead to the VIP's LAN.
	a.AddAddr(t, "pod", "fe80::1/64")
	a.AddAddr(t, "pod", "fe80::2/64")
	found, err = k.Uplinks([]netip.Addr{netip.MustParseAddr("fe80::1")}, []string{"eth0"})
	if err != nil || !slices.ContainsFunc(found, func(u Uplink) bool { return u.Name == "pod" }) {
		t.Errorf("Uplinks(link-local VIP) = %+v, %v; want them to include pod, which also has that address", found, err)
	}
}
