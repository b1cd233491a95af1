package kernel

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/util/subnets"
)

// A Network is a network on the device with this number.
type Network struct {
	Index  int
	Prefix netip.Prefix
	Label  string // of an IPv4 address there; it begins with the name of the device, also after that was renamed
}

// withoutIPv6 reports whether the kernel has no IPv6, or has it switched off on all devices.
func (k *Kernel) isIPv6Disabled() bool {
	off, err := k.Setting("ipv6", "all", "disable_ipv6")
	return err != nil || off == "1"
}

// LinkFor returns the device whose network contains the address. It goes by the addresses that the host itself has
// there. If several networks contain the address, the narrowest one counts. It is an error if there is no such device,
// or more than one.
func (k *Kernel) LinkFor(addr netip.Addr) (string, error) {
	v, err := k.Look()
	if err != nil {
		return "", err
	}
	return v.LinkFor(addr, "")
}

// LinkFor does the same for many addresses by one look. If an address has the device now already, it stays there as long
// as a network of that device contains it, whatever networks other devices get. But a port of a bridge gives way to the
// bridge.
func (v *View) LinkFor(addr netip.Addr, current string) (string, error) {
	if v.links == nil {
		var err error
		if v.links, err = v.k.Links(); err != nil {
			return "", err
		}
	}
	links, k := v.links, v.k
	k.configMu.Lock()
	defer k.configMu.Unlock()
	for _, l := range links {
		if l.Name == current && v.hasHostNetwork(l.Index, addr) && !(l.Master != 0 && v.hasHostNetwork(l.Master, addr)) {
			return current, nil
		}
	}
	var names, networks []string
	for _, index := range subnets.LongestMatch(v.hostAddrsByLink, addr) {
		if l, ok := links[index]; ok {
			names = append(names, l.Name)
		}
	}
	switch len(names) {
	case 1:
		return names[0], nil
	case 0:
		if addr.Is6() && k.isIPv6Disabled() {
			return "", fmt.Errorf("no device's network contains %s, because IPv6 is switched off on this host; set sysctl net.ipv6.conf.all.disable_ipv6=0, %s",
				addr, splitGroupHint)
		}
		for index, p := range v.hostAddrsByLink {
			if l, ok := links[index]; ok && p.Addr() != addr {
				networks = append(networks, fmt.Sprintf("%s on %s", p.Masked(), l.Name))
			}
		}
		return "", fmt.Errorf("no device's network contains %s (there are: %s); say which device with `interface:`",
			addr, strings.Join(networks, ", "))
	default:
		return "", fmt.Errorf("%s lies in the network of %s; say which with `interface:`",
			addr, strings.Join(names, " and of "))
	}
}

// leadsTo reports whether the host itself has a network on the device that contains the address. The caller must hold
// k.addrs.
func (v *View) hasHostNetwork(index int, addr netip.Addr) bool {
	return slices.ContainsFunc(v.hostAddrs(), func(a address) bool { return a.index == index && subnets.Covers(a.prefix, addr) })
}

// own returns the addresses that are not virtual ones, of which a host can have thousands. It leaves out those of the loopback device, which
// lead to nobody. The caller must hold k.addrs.
func (v *View) hostAddrs() []address {
	if v.hostAddrCache == nil {
		v.hostAddrCache = slices.DeleteFunc(slices.Clone(v.addresses), func(a address) bool { return a.index == loopbackIndex || v.isVIP(a) })
	}
	return v.hostAddrCache
}

// Networks returns the host's own networks with the numbers of their devices, in a fixed order. LinkFor goes by them. It
// leaves out link-local ones, which every device has, also those of containers that come and go.
func (v *View) Networks() (all []Network) {
	v.k.configMu.Lock()
	defer v.k.configMu.Unlock()
	for _, a := range v.hostAddrs() {
		if !a.prefix.IsSingleIP() && !a.addr().IsLinkLocalUnicast() {
			all = append(all, Network{a.index, a.prefix.Masked(), a.label})
		}
	}
	slices.SortFunc(all, func(a, b Network) int {
		return cmp.Or(cmp.Compare(a.Index, b.Index), a.Prefix.Compare(b.Prefix), cmp.Compare(a.Label, b.Label))
	})
	return slices.Compact(all)
}

// ownByDevice yields the addresses of own with the numbers of their devices. The caller must hold k.addrs.
func (v *View) hostAddrsByLink(yield func(int, netip.Prefix) bool) {
	for _, a := range v.hostAddrs() {
		if !yield(a.index, a.prefix) {
			return
		}
	}
}
