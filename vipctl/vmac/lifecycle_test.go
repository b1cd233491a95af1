package vmac

import (
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vrrpcompat"
)

func TestVirtualMACSurvivesRestart(t *testing.T) {
	l := newSwitched(t)
	for _, v := range vmacs {
		first := ensure(t, l.ka, v.Device)
		if first.Up || first.MAC.String() != v.MAC().String() || first.VirtualOn == 0 {
			t.Errorf("made %+v", first)
		}
		must.Do(t, l.ka.Raise(v.Device))
		if again := ensure(t, open(t, l.a), v.Device); again.Index != first.Index || !again.Up {
			t.Errorf("found %+v, want the same, up", again)
		}
		// Spoiled by somebody.
		l.a.Run(t, func() error {
			dev, err := netlink.LinkByName(first.Name)
			if err != nil {
				return err
			}
			return netlink.LinkSetHardwareAddr(dev, net.HardwareAddr{2, 0, 0, 0, 0, 1})
		})
		if again := ensure(t, l.ka, v.Device); again.Index == first.Index || again.MAC.String() != v.MAC().String() {
			t.Errorf("found %+v, want a new one", again)
		}
	}
	// With the parent they go too.
	l.a.Run(t, func() error {
		dev, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		return netlink.LinkDel(dev)
	})
	for _, v := range vmacs {
		if err := errors.Join(l.ka.Lower(v.Device), l.ka.Remove(v.Device)); err != nil {
			t.Error(err)
		}
		if err := l.ka.Raise(v.Device); !errors.Is(err, kernel.ErrNoLink) {
			t.Errorf("Raise = %v, want %v", err, kernel.ErrNoLink)
		}
	}
}

func TestVirtualMACErrorsAreActionable(t *testing.T) {
	l := newSwitched(t)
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
		if l, err := l.ka.Ensure(c.v); err == nil || !strings.Contains(err.Error(), c.want) || l.Index != 0 {
			t.Errorf("%+v: %v; want an error with %q", c.v, err, c.want)
		}
	}
	if _, err := l.ka.Ensure(with(func(v *Device) { v.Parent = "nosuch0" })); !errors.Is(err, kernel.ErrNoLink) {
		t.Errorf("without a parent: %v, want %v", err, kernel.ErrNoLink)
	}
	for file, value := range map[string]string{"arp_filter": "1", "arp_ignore": "3"} {
		setting(t, l.a, conf("ipv4", "all", file), value)
		if _, err := l.ka.Ensure(good); err == nil || !strings.Contains(err.Error(), file+" is "+value) {
			t.Errorf("all.%s=%s: %v", file, value, err)
		}
		setting(t, l.a, conf("ipv4", "all", file), "0")
	}
	if err := l.ka.Raise(good); !errors.Is(err, kernel.ErrNoLink) {
		t.Errorf("raised one that is not there: %v", err)
	}
	if err := errors.Join(l.ka.Lower(good), l.ka.Remove(good)); err != nil {
		t.Errorf("lowered and removed one that is not there: %v", err)
	}
	if got := settingOf(t, l.a, conf("ipv4", "eth0", "arp_ignore")); got != "0" {
		t.Errorf("an error left arp_ignore at %s", got)
	}
}

// TestParentIsRenamed renames the parent while the group is held. The node then releases the group,
// and must stop sending from the virtual MAC address.
func TestParentIsRenamed(t *testing.T) {
	l := newSwitched(t)
	at := map[Device]int{}
	for _, v := range vmacs {
		at[v.Device] = ensure(t, l.ka, v.Device).Index
		must.Do(t, l.ka.Raise(v.Device))
	}
	l.a.Run(t, func() error {
		dev, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		return netlink.LinkSetName(dev, "lan0")
	})
	for _, v := range vmacs {
		must.Do(t, l.ka.Lower(v.Device))
		if v.Family == vrrpcompat.IPv6 { // a new document has the new name, and then the old one goes
			renamed := v.Device
			renamed.Parent = "lan0"
			if again := ensure(t, l.ka, renamed); again.Index != at[v.Device] {
				t.Errorf("found %+v, want the same", again)
			}
			must.Do(t, l.ka.Remove(v.Device))
			v.Device, at[renamed] = renamed, at[v.Device]
		}
		l.a.Run(t, func() error {
			dev, err := netlink.LinkByIndex(at[v.Device])
			if err == nil && dev.Attrs().Flags&net.FlagUp != 0 {
				t.Errorf("the lowered %v is up", v.Device)
			}
			return err
		})
		must.Do(t, l.ka.Remove(v.Device))
	}
	if left, err := l.ka.List(vmacs[0].Tag); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}
