package vmac

import (
	"errors"
	"fmt"
	"os"

	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vrrpcompat"
)

// parentSettings holds the sysctls of a parent interface that its virtual MAC interfaces change. A
// value is empty if it was not read.
type parentSettings struct {
	arpIgnore, arpAnnounce string
}

const (
	// arpIgnoreOthers makes an interface reply to ARP only for its own addresses. The parent then
	// does not reply for the VIPs, which are on the macvlan.
	arpIgnoreOthers = "1"
	// arpAnnounceOwn makes an interface use one of its own addresses as the sender of ARP requests.
	// Otherwise neighbors could learn from a request that a VIP is at the parent's MAC address.
	arpAnnounceOwn = "2"
	// arpIgnoreAll makes an interface never reply to ARP.
	arpIgnoreAll = "8"
)

// setSysctl sets a sysctl of an interface. It writes only if the value differs, because the file
// may be read-only and already correct.
func (ds *Devices) setSysctl(version, device, name, value string) error {
	if err := ds.kernel.SetSysctl(version, device, name, value); err != nil {
		return fmt.Errorf("set net.%s.conf.%s.%s to %s (a virtual MAC needs it; in a container /proc/sys must be writable): %w",
			version, device, name, value, err)
	}
	return nil
}

// setSysctls sets several sysctls, given as name and value pairs, in order. It continues after an
// error.
func (ds *Devices) setSysctls(version, device string, values [][2]string) (err error) {
	for _, s := range values {
		err = errors.Join(err, ds.setSysctl(version, device, s[0], s[1]))
	}
	return err
}

// checkGlobalSysctls returns an error if a net.ipv4.conf.all sysctl would prevent correct ARP
// replies for the VIPs. Per-interface settings cannot override those.
func (ds *Devices) checkGlobalSysctls(d Device, parent kernel.LinkInfo) error {
	if d.Family != vrrpcompat.IPv4 {
		return nil
	}
	filter, err := ds.kernel.Sysctl("ipv4", "all", "arp_filter")
	if err != nil {
		return err
	}
	if filter != "0" {
		return fmt.Errorf("net.ipv4.conf.all.arp_filter is %s: the kernel then answers ARP only on the interface of "+
			"the return route, which is %s, so the VIPs would be unreachable; set it to 0", filter, parent.Name)
	}
	ignore, err := ds.kernel.Sysctl("ipv4", "all", "arp_ignore")
	if err != nil {
		return err
	}
	if ignore > "2" {
		return fmt.Errorf("net.ipv4.conf.all.arp_ignore is %s: either %s would also answer ARP for the VIPs, or no "+
			"interface would; set it to 0, 1 or 2", ignore, parent.Name)
	}
	return nil
}

// originalSettings returns the settings that the parent had before its first IPv4 virtual MAC
// interface was created.
func (ds *Devices) originalSettings(parent kernel.LinkInfo, all []installedDevice) (s parentSettings, err error) {
	for _, m := range all {
		if m.VirtualOn == parent.Index && m.Family == vrrpcompat.IPv4 {
			return m.original, nil
		}
	}
	if s.arpIgnore, err = ds.kernel.Sysctl("ipv4", parent.Name, "arp_ignore"); err != nil {
		return s, err
	}
	s.arpAnnounce, err = ds.kernel.Sysctl("ipv4", parent.Name, "arp_announce")
	return s, err
}

// restoreParent restores the parent's original settings, except those that another program has
// changed in the meantime.
func (ds *Devices) restoreParent(m installedDevice) error {
	parent, err := ds.kernel.LinkName(m.VirtualOn)
	if errors.Is(err, kernel.ErrNoLink) {
		return nil
	}
	if err != nil {
		return err
	}
	var errs []error
	for _, s := range []struct{ name, applied, before string }{
		{"arp_ignore", arpIgnoreOthers, m.original.arpIgnore},
		{"arp_announce", arpAnnounceOwn, m.original.arpAnnounce},
	} {
		have, err := ds.kernel.Sysctl("ipv4", parent, s.name)
		if err == nil && s.before != "" && have == s.applied {
			err = ds.setSysctl("ipv4", parent, s.name, s.before)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// configure sets the sysctls of the virtual MAC interface and, for IPv4, of its parent, so that
// each interface replies to address resolution only for its own addresses.
func (ds *Devices) configure(d Device, name string) error {
	forwarding, err := ds.kernel.Sysctl(d.Family.String(), d.Parent, "forwarding")
	if err != nil {
		return err
	}
	if d.Family == vrrpcompat.IPv4 {
		return errors.Join(ds.configureIPv4(name, forwarding), ds.configureParent(d.Parent))
	}
	return ds.configureIPv6(name, forwarding)
}

func (ds *Devices) configureParent(parent string) error {
	ignore, err := ds.kernel.Sysctl("ipv4", parent, "arp_ignore")
	if err != nil {
		return err
	}
	// arp_ignore values 2 and 8 are already stricter than 1, the value set here.
	if ignore != "2" && ignore != arpIgnoreAll {
		err = ds.setSysctl("ipv4", parent, "arp_ignore", arpIgnoreOthers)
	}
	return errors.Join(err, ds.setSysctl("ipv4", parent, "arp_announce", arpAnnounceOwn))
}

func (ds *Devices) configureIPv4(device, forwarding string) error {
	return errors.Join(ds.disableIPv6(device), ds.setSysctls("ipv4", device, [][2]string{
		// Reply to ARP for the VIPs, but not for the parent's addresses.
		{"arp_ignore", arpIgnoreOthers},
		{"arp_announce", arpAnnounceOwn},
		{"arp_filter", "0"},
		// Packets arrive on this interface, but replies leave through its parent, so strict reverse
		// path filtering would drop them all.
		{"rp_filter", "2"},
		// Forward packets sent to the virtual MAC address if the parent forwards.
		{"forwarding", forwarding},
	}))
}

// disableIPv6 disables IPv6 on the interface of an IPv4 virtual router.
func (ds *Devices) disableIPv6(device string) error {
	err := ds.setSysctl("ipv6", device, "disable_ipv6", "1")
	if errors.Is(err, os.ErrNotExist) {
		return nil // the kernel has no IPv6
	}
	return err
}

func (ds *Devices) configureIPv6(device, forwarding string) error {
	// Disable ARP replies: IPv4 is active even on an IPv6 virtual router's interface, which would
	// otherwise reply for the parent's addresses.
	return errors.Join(ds.setSysctl("ipv4", device, "arp_ignore", arpIgnoreAll),
		ds.setSysctls("ipv6", device, [][2]string{
			// Do not derive a link-local address from the MAC address, because it would be the same
			// on every node of the virtual router. This must come first, because the kernel
			// generates the address as soon as IPv6 is enabled.
			{"addr_gen_mode", "1"},
			// Do not configure addresses from router advertisements either.
			{"accept_ra", "0"},
			{"forwarding", forwarding},
			{"disable_ipv6", "0"},
		}))
}
