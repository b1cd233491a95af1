package wire

import (
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// lostAddrGrace is how long adverts are still sent from an address that the interface has lost, if
// it has no other. External routers know that address and accept the adverts, even with strict
// reverse path filtering. This prevents a takeover when an address disappears briefly, as it does
// during ifup, a DHCP client restart, or duplicate address detection after a loss of carrier. The
// time is limited because another host may later be given the address.
const lostAddrGrace = 10 * time.Second

// retainLostAddrs returns an interface's current addresses, followed by the addresses of its
// previous list (before) that it lost less than lostAddrGrace ago. Each lost address is stamped
// with the time at which its loss was noticed.
func retainLostAddrs(before, current []hostAddr, at time.Time, isVirtual isVirtualFunc) []hostAddr {
	out := current
	for i, a := range before {
		switch lost := !a.lostAt.IsZero(); {
		case lost && at.Sub(a.lostAt) >= lostAddrGrace, isVirtual(a.prefix.Addr()), isPresentAfterDAD(a, current):
			continue
		case !lost:
			a.lostAt = at
			if a.flags&unix.IFA_F_SECONDARY != 0 && a.prefix.Addr().Is4() &&
				primaryIsVirtual(before[:i], a.prefix, isVirtual) {
				// This is the host's own address, and was secondary only because a VIP was primary.
				// Clear the flag so that it remains usable as a source.
				a.flags &^= unix.IFA_F_SECONDARY
			}
		}
		out = append(out, a)
	}
	return out
}

// withoutLostAddrs returns the current addresses in a result of retainLostAddrs. Appending to them
// does not modify addrs.
func withoutLostAddrs(addrs []hostAddr) []hostAddr {
	if i := slices.IndexFunc(addrs, func(a hostAddr) bool { return !a.lostAt.IsZero() }); i >= 0 {
		addrs = addrs[:i]
	}
	return slices.Clip(addrs)
}

// isPresentAfterDAD reports whether a is among the current addresses and duplicate address
// detection has finished for it, successfully or not. A failure counts because the address then
// belongs to another host, and must not be kept in use as a recently lost address.
func isPresentAfterDAD(a hostAddr, current []hostAddr) bool {
	return slices.ContainsFunc(current, func(n hostAddr) bool {
		return n.prefix.Addr() == a.prefix.Addr() && !n.isTentative()
	})
}

// isTentative reports whether duplicate address detection is still in progress for the address.
func (a hostAddr) isTentative() bool {
	return a.prefix.Addr().Is6() &&
		a.flags&(unix.IFA_F_TENTATIVE|unix.IFA_F_DADFAILED|unix.IFA_F_OPTIMISTIC) == unix.IFA_F_TENTATIVE
}

// sourceCandidates returns the possible source addresses for adverts on the interface: its current
// and recently lost addresses and, for a bridge port, those of the bridge, where such a host keeps
// its addresses.
func (h *hostState) sourceCandidates(link linkState) []hostAddr {
	if link.bridge == 0 {
		return h.addrs[link.index]
	}
	return slices.Concat(h.addrs[link.index], h.addrs[link.bridge])
}
