package wire

import (
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// formerTime is for how long adverts still come from an address that the device has lost, if it has no other one. Routers outside
// know that address and accept the adverts, even if their kernel checks source addresses strictly. So no router takes over
// because an address goes and comes back. That happens with ifup, with a DHCP client that starts again, and with the check for
// duplicates after a pause without a cable. Later another host may have got the address.
const lostAddrGrace = 10 * time.Second

// remember adds to the present addresses of a device those that it had at the last look, or lost a moment ago. They come last,
// with the instant at which they were missed.
func retainLostAddrs(before, current []hostAddr, at time.Time, isVirtual isVirtualFunc) []hostAddr {
	out := current
	for i, a := range before {
		switch lost := !a.lostAt.IsZero(); {
		case lost && at.Sub(a.lostAt) >= lostAddrGrace, isVirtual(a.prefix.Addr()), isPresentAfterDAD(a, current):
			continue
		case !lost:
			a.lostAt = at
			if a.flags&unix.IFA_F_SECONDARY != 0 && a.prefix.Addr().Is4() && primaryIsVirtual(before[:i], a.prefix, isVirtual) {
				a.flags &^= unix.IFA_F_SECONDARY // this is the host's own address, behind the first one of the network
			}
		}
		out = append(out, a)
	}
	return out
}

// passedBy reports whether the address is on the device and passed the check for duplicates. An address that another host was
// found to have is not ours any more.
func isPresentAfterDAD(a hostAddr, current []hostAddr) bool {
	return slices.ContainsFunc(current, func(n hostAddr) bool {
		return n.prefix.Addr() == a.prefix.Addr() && !n.isTentative()
	})
}

// tentative reports whether the check for duplicates of the address is still going on.
func (a hostAddr) isTentative() bool {
	return a.prefix.Addr().Is6() &&
		a.flags&(unix.IFA_F_TENTATIVE|unix.IFA_F_DADFAILED|unix.IFA_F_OPTIMISTIC) == unix.IFA_F_TENTATIVE
}

// speaking returns the addresses from which adverts on the device may come: its own ones, those that it had a moment ago, and
// those of the bridge of which it is a port, because such a host has its addresses there.
func (h *hostState) sourceCandidates(link linkState) []hostAddr {
	if link.bridge == 0 {
		return h.addrs[link.index]
	}
	return slices.Concat(h.addrs[link.index], h.addrs[link.bridge])
}
