package vmac

import (
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vrrpcompat"
)

func TestVirtualMACSurvivesRestart(t *testing.T) {
	l := newSwitchedLAN(t)
	for _, v := range vmacs {
		first := ensure(t, l.devicesA, v.Device)
		if first.Up || first.MAC.String() != v.MAC().String() || first.VirtualOn == 0 {
			t.Errorf("Ensure() created %+v, want it down, with a parent and MAC %v", first, v.MAC())
		}
		must.Do(t, l.devicesA.SetUp(v.Device))
		if again := ensure(t, open(t, l.a), v.Device); again.Index != first.Index || !again.Up {
			t.Errorf("Ensure() after a restart = %+v, want the existing interface %d, still up", again, first.Index)
		}
		// Another program changes the MAC address.
		l.a.Run(t, func() error {
			dev, err := netlink.LinkByName(first.Name)
			if err != nil {
				return err
			}
			return netlink.LinkSetHardwareAddr(dev, net.HardwareAddr{2, 0, 0, 0, 0, 1})
		})
		if again := ensure(t, l.devicesA, v.Device); again.Index == first.Index ||
			again.MAC.String() != v.MAC().String() {
			t.Errorf("Ensure() after the MAC address was changed = %+v, want a new interface with MAC %v",
				again, v.MAC())
		}
	}
	// Deleting the parent deletes the macvlans too.
	l.a.Run(t, func() error {
		dev, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		return netlink.LinkDel(dev)
	})
	for _, v := range vmacs {
		if err := errors.Join(l.devicesA.SetDown(v.Device), l.devicesA.Remove(v.Device)); err != nil {
			t.Errorf("Lower() and Remove() after the parent was deleted = %v, want nil", err)
		}
		if err := l.devicesA.SetUp(v.Device); !errors.Is(err, kernel.ErrNoLink) {
			t.Errorf("Raise() after the parent was deleted = %v, want %v", err, kernel.ErrNoLink)
		}
	}
}

func TestVirtualMACErrorsAreActionable(t *testing.T) {
	l := newSwitchedLAN(t)
	l.a.Run(t, func() error {
		eth0, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}}); err != nil {
			return err
		}
		for _, name := range []string{"port0", "mv0", "taken"} {
			var dev netlink.Link = &netlink.Macvlan{
				LinkAttrs: netlink.LinkAttrs{Name: name, ParentIndex: eth0.Attrs().Index},
				Mode:      netlink.MACVLAN_MODE_BRIDGE,
			}
			if name == "port0" {
				dev = &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: name}, PeerName: "other0"}
			}
			if err := netlink.LinkAdd(dev); err != nil {
				return err
			}
		}
		port, err := netlink.LinkByName("port0")
		if err != nil {
			return err
		}
		br, err := netlink.LinkByName("br0")
		if err != nil {
			return err
		}
		if err := netlink.LinkSetMaster(port, br); err != nil {
			return err
		}
		taken, err := netlink.LinkByName("taken")
		if err != nil {
			return err
		}
		return netlink.LinkSetName(taken, Device{Family: vrrpcompat.IPv4, VRID: 9}.linkName(eth0.Attrs().Index))
	})
	good := vmacs[0].Device
	with := func(change func(*Device)) Device {
		v := good
		change(&v)
		return v
	}
	for _, c := range []struct {
		v    Device
		want string
	}{
		{with(func(v *Device) { v.Tag = "G" }), "tag"},
		{with(func(v *Device) { v.Tag = "" }), "tag"},
		{with(func(v *Device) { v.VRID = 0 }), "vrid is 0"},
		{with(func(v *Device) { v.Family = 0 }), "family(0) is neither"},
		{with(func(v *Device) { v.Parent = "nosuch0" }), "nosuch0"},
		{with(func(v *Device) { v.Parent = "lo" }), "not an Ethernet interface"},
		{with(func(v *Device) { v.Parent = "mv0" }), "use its parent interface"},
		{with(func(v *Device) { v.Parent = "port0" }), "use the bridge or bond"},
		{with(func(v *Device) { v.VRID = 9 }), "does not belong to this cluster"},
	} {
		if l, err := l.devicesA.Ensure(c.v); err == nil || !strings.Contains(err.Error(), c.want) || l.Index != 0 {
			t.Errorf("Ensure(%+v) error = %v, want no interface and an error containing %q", c.v, err, c.want)
		}
	}
	if _, err := l.devicesA.Ensure(with(func(v *Device) { v.Parent = "nosuch0" })); !errors.Is(err, kernel.ErrNoLink) {
		t.Errorf("Ensure() with a missing parent: error = %v, want %v", err, kernel.ErrNoLink)
	}
	for file, value := range map[string]string{"arp_filter": "1", "arp_ignore": "3"} {
		writeSysctl(t, l.a, sysctlPath("ipv4", "all", file), value)
		if _, err := l.devicesA.Ensure(good); err == nil || !strings.Contains(err.Error(), file+" is "+value) {
			t.Errorf("Ensure() with all.%s=%s: error = %v, want one that names the sysctl and its value",
				file, value, err)
		}
		writeSysctl(t, l.a, sysctlPath("ipv4", "all", file), "0")
	}
	if err := l.devicesA.SetUp(good); !errors.Is(err, kernel.ErrNoLink) {
		t.Errorf("Raise(missing interface) = %v, want ErrNoLink", err)
	}
	if err := errors.Join(l.devicesA.SetDown(good), l.devicesA.Remove(good)); err != nil {
		t.Errorf("Lower() and Remove() of a missing interface = %v, want nil", err)
	}
	if got := readSysctl(t, l.a, sysctlPath("ipv4", "eth0", "arp_ignore")); got != "0" {
		t.Errorf("parent's arp_ignore after the failed calls = %s, want it unchanged (0)", got)
	}
}

// TestParentIsRenamed renames the parent while the group is held. The node then releases the group,
// and must stop sending from the virtual MAC address.
func TestParentIsRenamed(t *testing.T) {
	l := newSwitchedLAN(t)
	at := map[Device]int{}
	for _, v := range vmacs {
		at[v.Device] = ensure(t, l.devicesA, v.Device).Index
		must.Do(t, l.devicesA.SetUp(v.Device))
	}
	l.a.Run(t, func() error {
		dev, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		if err := netlink.LinkSetName(dev, "lan0"); !errors.Is(err, unix.EBUSY) {
			return err
		}
		// Before Linux 6.2, only an interface that is down can be renamed.
		return errors.Join(netlink.LinkSetDown(dev), netlink.LinkSetName(dev, "lan0"), netlink.LinkSetUp(dev))
	})
	for _, v := range vmacs {
		must.Do(t, l.devicesA.SetDown(v.Device))
		// A new configuration adopts the interface under the new name before the old entry is
		// removed.
		if v.Family == vrrpcompat.IPv6 {
			renamed := v.Device
			renamed.Parent = "lan0"
			if again := ensure(t, l.devicesA, renamed); again.Index != at[v.Device] {
				t.Errorf("Ensure() with the parent's new name = %+v, want the existing interface %d",
					again, at[v.Device])
			}
			must.Do(t, l.devicesA.Remove(v.Device))
			at[renamed] = at[v.Device]
			v.Device = renamed
		}
		l.a.Run(t, func() error {
			dev, err := netlink.LinkByIndex(at[v.Device])
			if err == nil && dev.Attrs().Flags&net.FlagUp != 0 {
				t.Errorf("the %v is up after Lower with a renamed parent, want it down", v.Device)
			}
			return err
		})
		must.Do(t, l.devicesA.Remove(v.Device))
	}
	if left, err := l.devicesA.List(vmacs[0].Tag); err != nil || len(left) > 0 {
		t.Errorf("List() after Remove = %v, %v; want none", left, err)
	}
}
