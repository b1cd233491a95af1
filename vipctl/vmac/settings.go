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

// A sysctl is a setting of an interface, with the value that a virtual MAC interface needs.
type sysctl struct{ version, device, name, value string }

// configure sets the sysctls of the virtual MAC interface and, for IPv4, of its parent, so that
// each interface replies to address resolution only for its own addresses. It continues after an error,
// and returns the names of the sysctls that it has changed.
func (ds *Devices) configure(d Device, name string) (changed []string, err error) {
	wanted, err := ds.wantedSysctls(d, name)
	for _, s := range wanted {
		have, readErr := ds.kernel.Sysctl(s.version, s.device, s.name)
		lacksIPv6 := d.Family == vrrpcompat.IPv4 && s.version == "ipv6" && errors.Is(readErr, os.ErrNotExist)
		if have == s.value || lacksIPv6 {
			continue
		}
		setErr := ds.setSysctl(s.version, s.device, s.name, s.value)
		if setErr == nil {
			changed = append(changed, fmt.Sprintf("net.%s.conf.%s.%s", s.version, s.device, s.name))
		}
		err = errors.Join(err, setErr)
	}
	return changed, err
}

// wantedSysctls returns the settings for d, whose interface has the given name, in the order in which to set them.
func (ds *Devices) wantedSysctls(d Device, name string) ([]sysctl, error) {
	forwarding, err := ds.kernel.Sysctl(d.Family.String(), d.Parent, "forwarding")
	if err != nil {
		return nil, err
	}
	if d.Family == vrrpcompat.IPv6 {
		return ipv6Sysctls(name, forwarding), nil
	}
	ignore, err := ds.kernel.Sysctl("ipv4", d.Parent, "arp_ignore")
	if err != nil {
		return nil, err
	}
	if ignore != "2" && ignore != arpIgnoreAll { // those are already stricter
		ignore = arpIgnoreOthers
	}
	return append(ipv4Sysctls(name, forwarding),
		sysctl{"ipv4", d.Parent, "arp_ignore", ignore}, sysctl{"ipv4", d.Parent, "arp_announce", arpAnnounceOwn}), nil
}

func ipv4Sysctls(device, forwarding string) []sysctl {
	return []sysctl{
		{"ipv6", device, "disable_ipv6", "1"},
		// Reply to ARP for the VIPs, but not for the parent's addresses.
		{"ipv4", device, "arp_ignore", arpIgnoreOthers},
		{"ipv4", device, "arp_announce", arpAnnounceOwn},
		{"ipv4", device, "arp_filter", "0"},
		// Packets arrive on this interface, but replies leave through its parent, so strict reverse
		// path filtering would drop them all.
		{"ipv4", device, "rp_filter", "2"},
		// Forward packets sent to the virtual MAC address if the parent forwards.
		{"ipv4", device, "forwarding", forwarding},
	}
}

func ipv6Sysctls(device, forwarding string) []sysctl {
	return []sysctl{
		// Disable ARP replies: IPv4 is active even on an IPv6 virtual router's interface, which would
		// otherwise reply for the parent's addresses.
		{"ipv4", device, "arp_ignore", arpIgnoreAll},
		// Do not derive a link-local address from the MAC address, because it would be the same
		// on every node of the virtual router. This must precede disable_ipv6, because the kernel
		// generates the address as soon as IPv6 is enabled.
		{"ipv6", device, "addr_gen_mode", "1"},
		// Do not configure addresses from router advertisements either.
		{"ipv6", device, "accept_ra", "0"},
		{"ipv6", device, "forwarding", forwarding},
		{"ipv6", device, "disable_ipv6", "0"},
	}
}

// RestoreSysctls sets the sysctls again that Ensure has set for d, and returns the names of those that another
// program had changed. systemd-sysctl and udev apply their wildcards to every interface, at any time.
func (ds *Devices) RestoreSysctls(d Device) (changed []string, err error) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	defer d.wrapError("restore the sysctls of", &err)
	name, err := ds.lookupName(d)
	if err != nil {
		return nil, err
	}
	return ds.configure(d, name)
}
