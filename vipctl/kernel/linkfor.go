package kernel

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/util/netipx"
	"github.com/quorate/quorate/internal/util/netns"
	"github.com/quorate/quorate/vipctl"
)

// An InterfaceSubnet is an IP network on the interface with the given index.
type InterfaceSubnet struct {
	Index  int
	Prefix netip.Prefix
	// Label is the label of an IPv4 address in the network. It starts with the interface name, even
	// after a rename.
	Label string
}

// isIPv6Disabled reports whether the kernel lacks IPv6 or has it disabled on all interfaces.
func (k *Kernel) isIPv6Disabled() bool {
	off, err := k.Sysctl("ipv6", "all", "disable_ipv6")
	return err != nil || off == "1"
}

// LinkFor returns the name of the interface whose network contains addr, based on the host's own
// addresses. If several networks contain addr, the longest prefix wins. It returns an error if no
// interface matches, or more than one.
func (k *Kernel) LinkFor(addr netip.Addr) (string, error) {
	s, err := k.Snapshot()
	if err != nil {
		return "", err
	}
	return s.LinkFor(addr, "")
}

// LinkFor is like Kernel.LinkFor, but lets many lookups share one snapshot. current is the
// interface that addr already uses, or "". That interface is kept as long as one of its networks
// contains addr, even if another interface now matches better. The exception is a bridge port,
// which is not kept if the bridge also matches.
func (s *Snapshot) LinkFor(addr netip.Addr, current string) (string, error) {
	k := s.k
	k.configMu.Lock()
	defer k.configMu.Unlock()
	keep, err := s.canKeepLink(addr, current)
	if err != nil {
		return "", err
	}
	if keep {
		return current, nil
	}
	var names, networks []string
	for _, index := range netipx.LongestMatch(s.hostAddrsByLink, addr) {
		if name, err := k.LinkName(index); err == nil {
			names = append(names, name)
		}
	}
	switch len(names) {
	case 1:
		return names[0], nil
	case 0:
		if addr.Is6() && k.isIPv6Disabled() {
			return "", fmt.Errorf("no interface's subnet contains %s, because IPv6 is disabled on this host; set "+
				"sysctl net.ipv6.conf.all.disable_ipv6=0, %s",
				addr, splitGroupHint)
		}
		for index, p := range s.hostAddrsByLink {
			if name, err := k.LinkName(index); err == nil && p.Addr() != addr {
				networks = append(networks, fmt.Sprintf("%s on %s", p.Masked(), name))
			}
		}
		return "", fmt.Errorf("%w %s (subnets: %s); specify the interface with `interface:`",
			vipctl.ErrNoSubnet, addr, strings.Join(networks, ", "))
	default:
		return "", fmt.Errorf("%s is in the subnet of %s; choose one with `interface:`",
			addr, strings.Join(names, " and of "))
	}
}

// canKeepLink reports whether addr can stay on the named interface, which may be "". The caller must
// hold k.configMu.
func (s *Snapshot) canKeepLink(addr netip.Addr, name string) (bool, error) {
	if name == "" {
		return false, nil
	}
	l, err := s.lookupLink(name)
	if errors.Is(err, ErrNoLink) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	wasRenamed := l.Name != name // and has its old name as an alternative name
	masterHasNetwork := l.Master != 0 && s.hasHostNetwork(l.Master, addr)
	return !wasRenamed && !masterHasNetwork && s.hasHostNetwork(l.Index, addr), nil
}

// hasHostNetwork reports whether the network of one of the host's own addresses on an interface
// contains addr. The caller must hold k.configMu.
func (s *Snapshot) hasHostNetwork(index int, addr netip.Addr) bool {
	return slices.ContainsFunc(s.hostAddrs(), func(a address) bool {
		return a.index == index && netipx.SubnetCovers(a.prefix, addr)
	})
}

// hostAddrs returns the host's own addresses. It omits VIPs, of which there can be thousands, and
// addresses on the loopback interface, which lead to no other host. It also omits addresses on virtual
// MAC interfaces, where a DHCP client may take a lease that ends with the next move. The caller must
// hold k.configMu.
func (s *Snapshot) hostAddrs() []address {
	if s.hostAddrCache == nil {
		s.hostAddrCache = slices.DeleteFunc(slices.Clone(s.addresses), func(a address) bool {
			return a.index == netns.LoopbackIndex || s.isVIP(a)
		})
		s.k.classifyLinks(s.hostAddrCache)
		s.hostAddrCache = slices.DeleteFunc(s.hostAddrCache, func(a address) bool { return s.k.isVMACLink[a.index] })
	}
	return s.hostAddrCache
}

// classifyLinks makes k.isVMACLink cover the interfaces of addrs. It asks the kernel only if one of them is
// new, and ignores link-local addresses, which every container's interface has. The caller must hold
// k.configMu.
func (k *Kernel) classifyLinks(addrs []address) {
	isNew := func(a address) bool {
		_, known := k.isVMACLink[a.index]
		return !known && !a.addr().IsLinkLocalUnicast()
	}
	if !slices.ContainsFunc(addrs, isNew) {
		return
	}
	macvlans, err := k.DevicesOfKind("macvlan")
	if err != nil {
		return // the next snapshot tries again
	}
	k.isVMACLink = map[int]bool{}
	for _, a := range addrs {
		k.isVMACLink[a.index] = false
	}
	for _, l := range macvlans {
		if InfoOf(l.Attrs()).VirtualOn != 0 {
			k.isVMACLink[l.Attrs().Index] = true
		}
	}
}

// Networks returns the host's own networks, on which LinkFor bases its choice, sorted by interface
// index and prefix. It omits single-host prefixes, and link-local networks because every interface
// has one, including those of short-lived containers.
func (s *Snapshot) Networks() (all []InterfaceSubnet) {
	s.k.configMu.Lock()
	defer s.k.configMu.Unlock()
	for _, a := range s.hostAddrs() {
		if !a.prefix.IsSingleIP() && !a.addr().IsLinkLocalUnicast() {
			all = append(all, InterfaceSubnet{a.index, a.prefix.Masked(), a.label})
		}
	}
	slices.SortFunc(all, func(a, b InterfaceSubnet) int {
		return cmp.Or(cmp.Compare(a.Index, b.Index), a.Prefix.Compare(b.Prefix), cmp.Compare(a.Label, b.Label))
	})
	return slices.Compact(all)
}

// hostAddrsByLink yields the interface index and prefix of each address of hostAddrs. The caller
// must hold k.configMu.
func (s *Snapshot) hostAddrsByLink(yield func(int, netip.Prefix) bool) {
	for _, a := range s.hostAddrs() {
		if !yield(a.index, a.prefix) {
			return
		}
	}
}
