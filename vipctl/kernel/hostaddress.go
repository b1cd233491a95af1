package kernel

import (
	"errors"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// A LinkIPv4 holds the host's own IPv4 addresses on one interface.
type LinkIPv4 struct {
	Addrs []netip.Addr
	// AnyExpires is true if one of them has a limited lifetime, as an address from DHCP has.
	AnyExpires bool
}

// OwnIPv4 returns the host's own IPv4 addresses by interface name. It omits VIPs, and the addresses on
// the loopback interface and on virtual MAC interfaces.
func (s *Snapshot) OwnIPv4() (map[string]LinkIPv4, error) {
	s.k.configMu.Lock()
	defer s.k.configMu.Unlock()
	byIndex := map[int]LinkIPv4{}
	for _, a := range s.hostAddrs() {
		// Without IFA_PROTO, hostAddrs includes the VIPs of other clusters.
		isOtherVIP := s.isMarked(a) && s.isHeldByOtherDaemon(a.addr())
		if a.isRoutableIPv4() && !isOtherVIP {
			l := byIndex[a.index]
			l.Addrs = append(l.Addrs, a.addr())
			l.AnyExpires = l.AnyExpires || a.flags&unix.IFA_F_PERMANENT == 0
			byIndex[a.index] = l
		}
	}
	byName := make(map[string]LinkIPv4, len(byIndex))
	for index, addrs := range byIndex {
		switch name, err := s.k.LinkName(index); {
		case err == nil:
			byName[name] = addrs
		case !errors.Is(err, ErrNoLink):
			return nil, err
		}
	}
	return byName, nil
}

// MasterHasOwnIPv4 reports whether the named interface is a port of a bridge or bond on which the host has
// an IPv4 address of its own. The error wraps ErrNoLink if the interface does not exist.
func (s *Snapshot) MasterHasOwnIPv4(name string) (bool, error) {
	s.k.configMu.Lock()
	defer s.k.configMu.Unlock()
	l, err := s.lookupLink(name)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(l.masterNetworks, address.isRoutableIPv4), nil
}

// isRoutableIPv4 rules out 169.254.0.0/16, from which some DHCP clients take an address when their lease
// has expired.
func (a address) isRoutableIPv4() bool { return a.addr().Is4() && !a.addr().IsLinkLocalUnicast() }

// findMisordered returns the IPv4 VIPs on an interface that precede the host's own address in the
// same network, as the keys whose value is true.
//
// The first (primary) address of a network is the source of outgoing traffic and owns the prefix
// route. The host's own address can disappear and come back, for example through ifup, or a DHCP
// client that restarts or is slow at boot. A VIP then becomes the primary, and the kernel leaves it
// that way. The host's connections would originate from the VIP and break when it moves, so such
// VIPs are re-added behind the host's address. That does not help if another program's address is
// the primary, so nothing is reported then.
//
// It also reports /32 VIPs that precede all of the host's own addresses on the interface, because
// many programs take the first address of an interface to be the host's address.
func (s *Snapshot) findMisordered(index int) map[netip.Addr]bool {
	type row struct {
		// VIPs that the kernel lists before the first non-VIP address of the network.
		vips []netip.Addr
		done bool // set once the scan reaches a non-VIP address of the network
	}
	rows := map[netip.Prefix]*row{}
	out := s.findLeadingSingleVIPs(index)
	for _, a := range s.addresses {
		if a.index != index || !a.addr().Is4() {
			continue
		}
		r := rows[a.prefix.Masked()]
		if r == nil {
			r = &row{}
			rows[a.prefix.Masked()] = r
		}
		switch {
		case r.done:
		case s.isVIP(a):
			r.vips = append(r.vips, a.addr())
		default:
			r.done = true
			for _, addr := range r.vips {
				out[addr] = a.flags&unix.IFA_F_SECONDARY != 0
			}
		}
	}
	return out
}

// findLeadingSingleVIPs returns the global /32 VIPs on an interface that the kernel lists before
// the host's first global address with a subnet. Addresses of a narrower scope are ignored, because
// the kernel always lists them first.
func (s *Snapshot) findLeadingSingleVIPs(index int) map[netip.Addr]bool {
	leading := map[netip.Addr]bool{}
	for _, a := range s.addresses {
		global := a.index == index && a.addr().Is4() && a.scope == unix.RT_SCOPE_UNIVERSE
		switch {
		case !global:
		case a.prefix.IsSingleIP() && s.isVIP(a):
			leading[a.addr()] = true
		case !a.prefix.IsSingleIP() && !s.isVIP(a):
			return leading
		}
	}
	return map[netip.Addr]bool{}
}
