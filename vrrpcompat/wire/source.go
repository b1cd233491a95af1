package wire

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vrrpcompat"
)

// Source returns the source address, without a zone, for messages sent on the interface to the
// given destination. The result is never a VIP, according to Options.IsVirtual at the time of the
// call.
//
// For the multicast group, the source is the interface's first primary IPv4 address or first
// link-local IPv6 address (RFC 9568, sections 5.1.1.1 and 5.1.2.1). For a peer, it is an address
// whose subnet contains the peer. Failing that, it is the same IPv4 address as for multicast, or an
// IPv6 address that is link-local if the peer's is, and global otherwise.
//
// A bridge port can also use the addresses of its bridge. If the interface has no usable address,
// one that it lost within the last ten seconds is used, so that a brief loss does not cause a
// takeover.
//
// Source skips deprecated addresses, and IPv6 addresses that are temporary or have not passed
// duplicate address detection. It also skips secondary IPv4 addresses, which may be another
// program's VIPs, unless the primary address of their subnet is a VIP. If no address remains, the
// error lists each one with the reason why it is unusable.
func (t *Transport) Source(device string, family vrrpcompat.Family, to netip.Addr) (netip.Addr, error) {
	source, _, err := t.sourceWithRefresh(device, family, to)
	return source, err
}

// sourceWithRefresh is like Source, and also reports whether the address is non-local: recently
// lost, or a link-local address of another interface. If the cached host state has no usable
// address, it refreshes the state and retries.
func (t *Transport) sourceWithRefresh(
	device string, family vrrpcompat.Family, to netip.Addr,
) (source netip.Addr, nonLocal bool, err error) {
	source, nonLocal, err = t.cachedSource(device, family, to)
	if err == nil || !t.refresh(device) {
		return source, nonLocal, err
	}
	return t.cachedSource(device, family, to)
}

func (t *Transport) cachedSource(
	device string, family vrrpcompat.Family, to netip.Addr,
) (source netip.Addr, nonLocal bool, err error) {
	if family != vrrpcompat.FamilyOf(to) || family == 0 {
		return source, false, fmt.Errorf("find source address on %s: the destination %v is not of family %v",
			device, to, family)
	}
	host := t.host.Load()
	link, ok := host.links[device]
	if !ok {
		return source, false, fmt.Errorf("find %v source address on %s: %w", family, device, unix.ENODEV)
	}
	source, problem := chooseSource(host.sourceCandidates(link), family, to.WithZone(""), t.opts.IsVirtual)
	if problem != "" {
		return source, false, fmt.Errorf("find %v source address on %s: %s", family, device, problem)
	}
	return source, !host.hasAddr(link.index, source), nil
}

// A hostAddr is an interface address with its kernel flags.
type hostAddr struct {
	prefix netip.Prefix
	flags  int
	lostAt time.Time // when the loss was noticed; zero while the address is present
}

// An isVirtualFunc reports whether an address is a VIP.
type isVirtualFunc = func(netip.Addr) bool

// chooseSource picks a source address from addrs, which must be in the kernel's order, with primary
// IPv4 addresses before their secondaries. If none is usable, problem explains why.
func chooseSource(
	addrs []hostAddr, family vrrpcompat.Family, to netip.Addr, isVirtual isVirtualFunc,
) (best netip.Addr, problem string) {
	// Address ranks, from worst to best. The best rank needs a subnet that contains the
	// destination, so it never applies to multicast.
	const rankLost, rankSecondary, rankPrimary, rankSameSubnet = 1, 2, 3, 4
	bestPossible := rankPrimary
	rank := 0
	if !to.IsMulticast() {
		bestPossible = rankSameSubnet
	}
	var skipped []string
	for i, a := range addrs {
		addr := a.prefix.Addr()
		if vrrpcompat.FamilyOf(addr) != family {
			continue
		}
		addrRank := rankPrimary
		if a.prefix.Contains(to) {
			addrRank = rankSameSubnet
		}
		unusable := unusableReason(addr, a.flags, family, to)
		secondary := unusable == "" && isSecondary(a.flags, family)
		if secondary {
			addrRank = rankSecondary
		}
		if !a.lostAt.IsZero() {
			addrRank = rankLost
		}
		if addrRank <= rank {
			continue
		}
		// The host's own address is secondary if it was added again after a VIP had become primary.
		if secondary && !primaryIsVirtual(addrs[:i], a.prefix, isVirtual) {
			unusable = "is secondary"
		}
		if unusable == "" && isVirtual(addr) {
			unusable = "is a virtual address"
		}
		if unusable != "" {
			skipped = append(skipped, fmt.Sprintf("%v %s", addr, unusable))
			continue
		}
		best = addr
		rank = addrRank
		if rank >= bestPossible {
			return best, ""
		}
	}
	if best.IsValid() {
		return best, ""
	}
	need := "a permanent primary IPv4 address, such as from `ip addr add`"
	if family == vrrpcompat.IPv6 {
		need = "an IPv6 link-local address (the interface must be up, with IPv6 not disabled on it)"
		if needsGlobalSource(to) {
			need = fmt.Sprintf("a permanent IPv6 address that is not link-local, to reach %v", to)
		}
	}
	if len(skipped) == 0 {
		skipped = []string{"it has no address of the family"}
	}
	return netip.Addr{}, strings.Join(skipped, ", ") + "; adverts need " + need
}

// primaryIsVirtual reports whether the primary address of p's subnet is a VIP. The primary is the
// first of the given addresses that lies in that subnet.
func primaryIsVirtual(before []hostAddr, p netip.Prefix, isVirtual isVirtualFunc) bool {
	for _, a := range before {
		if a.prefix.Masked() == p.Masked() {
			return isVirtual(a.prefix.Addr())
		}
	}
	return false
}

func needsGlobalSource(to netip.Addr) bool {
	return to.Is6() && !to.IsLinkLocalUnicast() && !to.IsLinkLocalMulticast()
}

// isSecondary reports whether an address is a secondary IPv4 address. For IPv6, the bit of
// IFA_F_SECONDARY means IFA_F_TEMPORARY.
func isSecondary(flags int, family vrrpcompat.Family) bool {
	return family == vrrpcompat.IPv4 && flags&unix.IFA_F_SECONDARY != 0
}

// unusableReason returns why addr cannot be the source of an advert, or "" if it can.
func unusableReason(addr netip.Addr, flags int, family vrrpcompat.Family, to netip.Addr) string {
	if flags&unix.IFA_F_DEPRECATED != 0 {
		return "is deprecated"
	}
	if family == vrrpcompat.IPv4 {
		return ""
	}
	switch {
	case addr.IsLinkLocalUnicast() && needsGlobalSource(to):
		return "is link-local"
	case !addr.IsLinkLocalUnicast() && !needsGlobalSource(to):
		return "is not link-local"
	case flags&unix.IFA_F_DADFAILED != 0:
		return "failed duplicate address detection: another host has it"
	case flags&unix.IFA_F_TENTATIVE != 0 && flags&unix.IFA_F_OPTIMISTIC == 0:
		return "has not passed duplicate address detection yet"
	case flags&unix.IFA_F_TEMPORARY != 0:
		return "is temporary"
	}
	return ""
}
