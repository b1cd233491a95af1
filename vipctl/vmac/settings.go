package vmac

import (
	"errors"
	"fmt"
	"os"

	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vrrpcompat"
)

// settings has the settings of a parent that its virtual MACs change, as text. A setting is empty if it was not read.
type parentSettings struct {
	arpIgnore, arpAnnounce string
}

const (
	// With this value the parent answers ARP only for its own addresses. The virtual ones are on another device.
	arpIgnoreOthers = "1"
	// With this value it names one of its own addresses in questions. Otherwise neighbours would learn from a question that the
	// virtual address is at the parent's hardware address.
	arpAnnounceOwn = "2"
	// With this value it never answers.
	arpIgnoreAll = "8"
)

// set only writes what differs, because the file may be read-only and have the right value.
func (ds *Devices) setSysctl(version, device, name, value string) error {
	if err := ds.kernel.Set(version, device, name, value); err != nil {
		return fmt.Errorf("set net.%s.conf.%s.%s to %s (a virtual MAC needs it; in a container /proc/sys must be writable): %w",
			version, device, name, value, err)
	}
	return nil
}

// setAll sets several settings, each by its name, and goes on after an error.
func (ds *Devices) setSysctls(version, device string, values [][2]string) (err error) {
	for _, s := range values {
		err = errors.Join(err, ds.setSysctl(version, device, s[0], s[1]))
	}
	return err
}

// refuseSilence returns an error if settings for all devices keep the host from answering for the virtual addresses. The settings
// of one device cannot change that.
func (ds *Devices) checkGlobalSysctls(d Device, parent kernel.LinkInfo) error {
	if d.Family != vrrpcompat.IPv4 {
		return nil
	}
	filter, err := ds.kernel.Setting("ipv4", "all", "arp_filter")
	if err != nil {
		return err
	}
	if filter != "0" {
		return fmt.Errorf("net.ipv4.conf.all.arp_filter is %s: the kernel then answers ARP only on the device of the route back, "+
			"which is %s, and nobody would find the virtual addresses; set it to 0", filter, parent.Name)
	}
	ignore, err := ds.kernel.Setting("ipv4", "all", "arp_ignore")
	if err != nil {
		return err
	}
	if ignore > "2" {
		return fmt.Errorf("net.ipv4.conf.all.arp_ignore is %s: with that either %s would answer for the virtual addresses too, "+
			"or no device would; set it to 0, 1 or 2", ignore, parent.Name)
	}
	return nil
}

// foundSettings returns the parent's settings from before the first virtual MAC.
func (ds *Devices) originalSettings(parent kernel.LinkInfo, all []installedDevice) (s parentSettings, err error) {
	for _, m := range all {
		if m.VirtualOn == parent.Index && m.Family == vrrpcompat.IPv4 {
			return m.original, nil
		}
	}
	if s.arpIgnore, err = ds.kernel.Setting("ipv4", parent.Name, "arp_ignore"); err != nil {
		return s, err
	}
	s.arpAnnounce, err = ds.kernel.Setting("ipv4", parent.Name, "arp_announce")
	return s, err
}

// restore gives the parent its former settings back, except for those that somebody has changed meanwhile.
func (ds *Devices) restoreParent(m installedDevice) error {
	links, err := ds.kernel.Links()
	if err != nil {
		return err
	}
	parent, ok := links[m.VirtualOn]
	if !ok {
		return nil
	}
	var errs []error
	for _, s := range []struct{ name, ours, before string }{
		{"arp_ignore", arpIgnoreOthers, m.original.arpIgnore},
		{"arp_announce", arpAnnounceOwn, m.original.arpAnnounce},
	} {
		have, err := ds.kernel.Setting("ipv4", parent.Name, s.name)
		if err == nil && s.before != "" && have == s.ours {
			err = ds.setSysctl("ipv4", parent.Name, s.name, s.before)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// tune changes the settings of the virtual MAC's device, and for IPv4 those of its parent, so that the right device answers, and
// only that one.
func (ds *Devices) configure(d Device, name string) error {
	forwarding, err := ds.kernel.Setting(d.Family.String(), d.Parent, "forwarding")
	if err != nil {
		return err
	}
	if d.Family == vrrpcompat.IPv4 {
		return errors.Join(ds.configureIPv4(name, forwarding), ds.configureParent(d.Parent))
	}
	return ds.configureIPv6(name, forwarding)
}

func (ds *Devices) configureParent(parent string) error {
	ignore, err := ds.kernel.Setting("ipv4", parent, "arp_ignore")
	if err != nil {
		return err
	}
	if ignore != "2" && ignore != arpIgnoreAll { // these are stricter
		err = ds.setSysctl("ipv4", parent, "arp_ignore", arpIgnoreOthers)
	}
	return errors.Join(err, ds.setSysctl("ipv4", parent, "arp_announce", arpAnnounceOwn))
}

func (ds *Devices) configureIPv4(device, forwarding string) error {
	return errors.Join(ds.disableIPv6(device), ds.setSysctls("ipv4", device, [][2]string{
		// The device answers for the virtual addresses, and not for those of the parent.
		{"arp_ignore", arpIgnoreOthers},
		{"arp_announce", arpAnnounceOwn},
		{"arp_filter", "0"},
		// Packets leave by the parent, so a strict check of the way back would drop all that come in.
		{"rp_filter", "2"},
		// Packets for the virtual MAC are forwarded like those for the parent.
		{"forwarding", forwarding},
	}))
}

// ipv6Off switches IPv6 off on the device of an IPv4 virtual router.
func (ds *Devices) disableIPv6(device string) error {
	err := ds.setSysctl("ipv6", device, "disable_ipv6", "1")
	if errors.Is(err, os.ErrNotExist) {
		return nil // this host knows no IPv6
	}
	return err
}

func (ds *Devices) configureIPv6(device, forwarding string) error {
	// An IPv6 device has an IPv4 half too, which would answer ARP for the parent's addresses.
	return errors.Join(ds.setSysctl("ipv4", device, "arp_ignore", arpIgnoreAll), ds.setSysctls("ipv6", device, [][2]string{
		// The device must not make a link-local address of its hardware address, because each node of the virtual router would
		// have the same one. This comes first, because the kernel makes that address as soon as IPv6 is on.
		{"addr_gen_mode", "1"},
		// It must not get addresses by router advertisements either.
		{"accept_ra", "0"},
		{"forwarding", forwarding},
		{"disable_ipv6", "0"},
	}))
}
