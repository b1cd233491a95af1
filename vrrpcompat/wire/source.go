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
	source, _, err := t.source(device, family, to)
	return source, err
}

// source also returns whether the address is borrowed, which means that the device itself does not have it.
func (t *Transport) source(device string, family vrrpcompat.Family, to netip.Addr) (source netip.Addr, borrowed bool, err error) {
	source, borrowed, err = t.sourceNow(device, family, to)
	if err == nil || !t.refresh() {
		return source, borrowed, err
	}
	return t.sourceNow(device, family, to)
}

func (t *Transport) sourceNow(device string, family vrrpcompat.Family, to netip.Addr) (source netip.Addr, borrowed bool, err error) {
	if family != vrrpcompat.FamilyOf(to) || family == 0 {
		return source, false, fmt.Errorf("find source address on %s: the destination %v is not of family %v", device, to, family)
	}
	host := t.host.Load()
	link, ok := host.links[device]
	if !ok {
		return source, false, fmt.Errorf("find %v source address on %s: %w", family, device, unix.ENODEV)
	}
	source, why := choose(host.speaking(link), family, to.WithZone(""), t.opts.IsVirtual)
	if why != "" {
		return source, false, fmt.Errorf("find %v source address on %s: %s", family, device, why)
	}
	return source, !host.has(link.index, source), nil
}

// A hostAddr is an address on a device, with the kernel's flags.
type hostAddr struct {
	prefix netip.Prefix
	flags  int
	gone   time.Time // when it was missed; zero if it is there
}

// An isVirtual reports whether an address is a virtual one.
type isVirtual = func(netip.Addr) bool

// choose picks one of a device's addresses. They are in the kernel's order, with IPv4 primary addresses before their secondary
// ones. why is empty if it has found one.
func choose(addrs []hostAddr, family vrrpcompat.Family, to netip.Addr, isVirtual isVirtual) (best netip.Addr, why string) {
	// These are the ranks of an address. The best one is in the network of the peer. The group has no such network.
	const former, spare, own, near = 1, 2, 3, 4
	enough, rank := own, 0
	if !to.IsMulticast() {
		enough = near
	}
	var passed []string
	for i, a := range addrs {
		addr := a.prefix.Addr()
		if vrrpcompat.FamilyOf(addr) != family {
			continue
		}
		this := own
		if a.prefix.Contains(to) {
			this = near
		}
		bad := unfit(addr, a.flags, family, to)
		if bad == secondary {
			this = spare
		}
		if !a.gone.IsZero() {
			this = former
		}
		if this <= rank {
			continue
		}
		if bad == secondary && behindVirtual(addrs[:i], a.prefix, isVirtual) {
			bad = "" // the host's own address came back after a virtual one had become the first of the network
		}
		if bad == "" && isVirtual(addr) {
			bad = "is a virtual address"
		}
		if bad != "" {
			passed = append(passed, fmt.Sprintf("%v %s", addr, bad))
			continue
		}
		best, rank = addr, this
		if rank >= enough {
			return best, ""
		}
	}
	if best.IsValid() {
		return best, ""
	}
	need := "a primary IPv4 address of its own, such as from `ip addr add`"
	if family == vrrpcompat.IPv6 {
		need = "an IPv6 link-local address (the interface must be up, with IPv6 not disabled on it)"
		if wantsGlobal(to) {
			need = fmt.Sprintf("an IPv6 address of its own that is not link-local, to reach %v", to)
		}
	}
	if len(passed) == 0 {
		passed = []string{"it has no address of the family"}
	}
	return netip.Addr{}, strings.Join(passed, ", ") + "; adverts need " + need
}

// behindVirtual reports whether the first address of the prefix's network is a virtual one.
func behindVirtual(before []hostAddr, p netip.Prefix, isVirtual isVirtual) bool {
	for _, a := range before {
		if a.prefix.Masked() == p.Masked() {
			return isVirtual(a.prefix.Addr())
		}
	}
	return false
}

func wantsGlobal(to netip.Addr) bool {
	return to.Is6() && !to.IsLinkLocalUnicast() && !to.IsLinkLocalMulticast()
}

const secondary = "is secondary"

// unfit returns the reason why no advert can come from the address, or an empty text.
func unfit(addr netip.Addr, flags int, family vrrpcompat.Family, to netip.Addr) string {
	if flags&unix.IFA_F_DEPRECATED != 0 {
		return "is deprecated"
	}
	if family == vrrpcompat.IPv4 {
		// The same bit means "temporary" for IPv6.
		if flags&unix.IFA_F_SECONDARY != 0 {
			return secondary
		}
		return ""
	}
	switch {
	case addr.IsLinkLocalUnicast() && wantsGlobal(to):
		return "is link-local"
	case !addr.IsLinkLocalUnicast() && !wantsGlobal(to):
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
