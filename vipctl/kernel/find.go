package kernel

import (
	"errors"
	"net/netip"
	"time"

	"github.com/quorate/quorate/internal/util/netns"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

// An InterfaceAddress is an address found on an interface.
type InterfaceAddress struct {
	Link   string
	Prefix netip.Prefix
	Valid  time.Duration // remaining lifetime, or 0 if the address is permanent
	// PermanentVIP is true if a quorate daemon added the address without a lifetime.
	PermanentVIP bool
}

// ManagedAddresses returns the matching managed addresses on all interfaces, such as stale
// addresses from a previous run. A managed address has a lifetime of at most two minutes or is a
// permanent VIP. If the kernel supports marks, it is also marked with Protocol.
func (k *Kernel) ManagedAddresses(match func(netip.Addr) bool) ([]InterfaceAddress, error) {
	return k.find(func(s *Snapshot, a address) bool { return match(a.addr()) && s.isManaged(a) })
}

// UnmanagedAddresses returns the matching addresses on all interfaces that are not managed by this
// daemon. They are part of the host's own configuration, or were added or modified by another
// program.
//
// A real server behind a load balancer has such addresses on the loopback interface. Those are
// included only if this host replies to ARP for them. A link-local address on a different link than
// the cluster's is never included (see SetLinkLocalScope).
func (k *Kernel) UnmanagedAddresses(match func(netip.Addr) bool) ([]InterfaceAddress, error) {
	answers, _, err := k.LoopbackARPBehaviour()
	if err != nil {
		return nil, err
	}
	return k.find(func(s *Snapshot, a address) bool {
		if a.index == netns.LoopbackIndex && (a.addr().Is6() || !answers) {
			return false
		}
		return match(a.addr()) && !s.isManaged(a) && !s.isOnOtherLink(a)
	})
}

// RepliesToLoopbackARP reports whether this host replies to ARP requests for the IPv4 addresses of
// its loopback interface, as Linux does by default on every interface. With arp_ignore set to 1 or
// 2, each interface replies only for its own addresses, which is always the case for IPv6.
func RepliesToLoopbackARP() bool {
	value, _ := readSetting(sysctlPath("ipv4", "all", "arp_ignore")) // on error, assume the default
	return value != "1" && value != "2"
}

// LoopbackARPBehaviour reports how neighbors can learn the IPv4 addresses of the loopback
// interface. The result answers is true if this host replies to ARP requests for them (see
// RepliesToLoopbackARP). The result asks is true if the host's own ARP requests can carry one of
// them as the sender address, which by default happens when a packet from that address triggers the
// request.
func (k *Kernel) LoopbackARPBehaviour() (answers, asks bool, err error) {
	err = k.ns.Do(func() error {
		value, _ := readSetting(sysctlPath("ipv4", "all", "arp_announce"))
		answers = RepliesToLoopbackARP()
		asks = value != "2"
		return nil
	})
	return answers, asks, err
}

// OnLoopback returns the unmanaged addresses on the loopback interface, other than 127.0.0.0/8 and
// ::1.
func (s *Snapshot) OnLoopback() []netip.Addr {
	return s.foreignAddrs(func(a address) bool { return a.index == netns.LoopbackIndex && !a.addr().IsLoopback() })
}

// UnmanagedAddrs returns the host's unmanaged addresses, except those on the loopback interface and
// link-local ones on other links (see SetLinkLocalScope).
func (s *Snapshot) UnmanagedAddrs() []netip.Addr {
	return s.foreignAddrs(func(a address) bool { return a.index != netns.LoopbackIndex && !s.isOnOtherLink(a) })
}

func (s *Snapshot) foreignAddrs(match func(address) bool) (addrs []netip.Addr) {
	s.k.configMu.Lock()
	defer s.k.configMu.Unlock()
	for _, a := range s.addresses {
		if !s.isManaged(a) && match(a) {
			addrs = append(addrs, a.addr())
		}
	}
	return addrs
}

// FindUnmanaged returns those of the host's unmanaged addresses (see Snapshot.UnmanagedAddrs) for
// which match returns true, together with their interfaces.
func (s *Snapshot) FindUnmanaged(match func(netip.Addr) bool) ([]InterfaceAddress, error) {
	return s.find(func(a address) bool {
		if a.index == netns.LoopbackIndex || !match(a.addr()) {
			return false
		}
		return !s.isManaged(a) && !s.isOnOtherLink(a)
	})
}

func (k *Kernel) find(match func(*Snapshot, address) bool) ([]InterfaceAddress, error) {
	k.addressCache.invalidate() // the callers need a new dump, which also corrects the cache
	s, err := k.CachedSnapshot()
	if err != nil {
		return nil, err
	}
	return s.find(func(a address) bool { return match(s, a) })
}

// find returns the matching addresses with the names of their interfaces.
func (s *Snapshot) find(match func(address) bool) (found []InterfaceAddress, err error) {
	s.k.configMu.Lock()
	defer s.k.configMu.Unlock()
	for _, a := range s.addresses {
		if !match(a) {
			continue
		}
		link, err := s.k.LinkName(a.index)
		if errors.Is(err, ErrNoLink) {
			continue
		}
		if err != nil {
			return nil, err
		}
		f := InterfaceAddress{link, a.prefix, a.lifetime, s.isPermanentVIP(a)}
		if a.permanent {
			f.Valid = 0
		}
		found = append(found, f)
	}
	return found, nil
}

// UnwantedAddresses returns the addresses among candidates that this daemon manages (see
// ManagedAddresses) but that should not be on the host: want either omits them or lists them on a
// different interface.
func (s *Snapshot) UnwantedAddresses(candidates []netip.Addr, want []vipctl.Address) ([]InterfaceAddress, error) {
	expected, err := s.addrKeys(want)
	if err != nil {
		return nil, err
	}
	isCandidate := slicesx.Set(candidates)
	return s.find(func(a address) bool {
		return isCandidate[a.addr()] && !expected[a.key()] && s.isManaged(a)
	})
}

// addrKeys returns the set of keys for addrs, skipping those whose interface does not exist.
func (s *Snapshot) addrKeys(addrs []vipctl.Address) (map[addrKey]bool, error) {
	s.k.configMu.Lock()
	defer s.k.configMu.Unlock()
	out := make(map[addrKey]bool, len(addrs))
	for _, a := range addrs {
		d, err := s.lookupLink(a.Link)
		switch {
		case err == nil:
			out[addrKey{d.Index, a.Prefix.Addr()}] = true
		case !errors.Is(err, ErrNoLink):
			return nil, err
		}
	}
	return out, nil
}
