package wire

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vrrpcompat"
)

// Source returns the source address for a message from the device to the given address, without a zone. It is an address of the
// device and never a virtual one, as Options.IsVirtual says at the time of the call.
//
// For the family's group it is the device's first primary IPv4 address, or its first link-local IPv6 address (RFC 9568, sections
// 5.1.1.1 and 5.1.2.1). For a peer it is an address whose network contains the peer. If there is none, it is the same IPv4
// address as for the group, or an IPv6 address that is link-local if the peer's is, and global otherwise.
//
// A port of a bridge has the bridge's addresses too. If there is no address, one that the device had a moment ago is used for a
// while: see formerTime.
//
// It skips deprecated addresses, and IPv6 ones that are temporary or whose check for duplicates is not over. It also skips
// secondary IPv4 addresses, because another program's virtual address would be one, unless the first address of their network is
// a virtual one. If nothing is left, the error lists the addresses, and why they cannot be used.
func (t *Transport) Source(device string, family vrrpcompat.Family, to netip.Addr) (netip.Addr, error) {
	source, _, err := t.sourceWithRefresh(device, family, to)
	return source, err
}

// source also returns whether the address is borrowed, which means that the device itself does not have it.
func (t *Transport) sourceWithRefresh(device string, family vrrpcompat.Family, to netip.Addr) (source netip.Addr, nonLocal bool, err error) {
	source, nonLocal, err = t.cachedSource(device, family, to)
	if err == nil || !t.refresh() {
		return source, nonLocal, err
	}
	return t.cachedSource(device, family, to)
}

func (t *Transport) cachedSource(device string, family vrrpcompat.Family, to netip.Addr) (source netip.Addr, nonLocal bool, err error) {
	if family != vrrpcompat.FamilyOf(to) || family == 0 {
		return source, false, fmt.Errorf("find source address on %s: the destination %v is not of family %v", device, to, family)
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

// A hostAddr is an address on a device, with the kernel's flags.
type hostAddr struct {
	prefix netip.Prefix
	flags  int
	lostAt time.Time // when it was missed; zero if it is there
}

// An isVirtual reports whether an address is a virtual one.
type isVirtualFunc = func(netip.Addr) bool

// choose picks one of a device's addresses. They are in the kernel's order, with IPv4 primary addresses before their secondary
// ones. why is empty if it has found one.
func chooseSource(addrs []hostAddr, family vrrpcompat.Family, to netip.Addr, isVirtual isVirtualFunc) (best netip.Addr, problem string) {
	// These are the ranks of an address. The best one is in the network of the peer. The group has no such network.
	const rankLost, rankSecondary, rankPrimary, rankSameSubnet = 1, 2, 3, 4
	bestPossible, rank := rankPrimary, 0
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
		if unusable == unusableSecondary {
			addrRank = rankSecondary
		}
		if !a.lostAt.IsZero() {
			addrRank = rankLost
		}
		if addrRank <= rank {
			continue
		}
		if unusable == unusableSecondary && primaryIsVirtual(addrs[:i], a.prefix, isVirtual) {
			unusable = "" // the host's own address came back after a virtual one had become the first of the network
		}
		if unusable == "" && isVirtual(addr) {
			unusable = "is a virtual address"
		}
		if unusable != "" {
			skipped = append(skipped, fmt.Sprintf("%v %s", addr, unusable))
			continue
		}
		best, rank = addr, addrRank
		if rank >= bestPossible {
			return best, ""
		}
	}
	if best.IsValid() {
		return best, ""
	}
	need := "a primary IPv4 address of its own, such as from `ip addr add`"
	if family == vrrpcompat.IPv6 {
		need = "an IPv6 link-local address (the interface must be up, with IPv6 not disabled on it)"
		if needsGlobalSource(to) {
			need = fmt.Sprintf("an IPv6 address of its own that is not link-local, to reach %v", to)
		}
	}
	if len(skipped) == 0 {
		skipped = []string{"it has no address of the family"}
	}
	return netip.Addr{}, strings.Join(skipped, ", ") + "; adverts need " + need
}

// behindVirtual reports whether the first address of the prefix's network is a virtual one.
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

const unusableSecondary = "is secondary"

// unfit returns the reason why no advert can come from the address, or an empty text.
func unusableReason(addr netip.Addr, flags int, family vrrpcompat.Family, to netip.Addr) string {
	if flags&unix.IFA_F_DEPRECATED != 0 {
		return "is deprecated"
	}
	if family == vrrpcompat.IPv4 {
		// The same bit means "temporary" for IPv6.
		if flags&unix.IFA_F_SECONDARY != 0 {
			return unusableSecondary
		}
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
