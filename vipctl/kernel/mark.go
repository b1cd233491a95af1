package kernel

import (
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// Protocol is the mark on everything that this package adds to the kernel. It is the protocol
// number of its addresses (IFA_PROTO, since Linux 5.18), routes and rules, which ip(8) shows as
// "proto 112".
//
// The value is the IP protocol number of VRRP. It is unassigned in include/uapi/linux/rtnetlink.h
// and in iproute2's rt_protos and rt_addrprotos (keepalived uses 18). Daemons of different clusters
// in one network namespace share the mark; see Kernel.SetOtherDaemonsFunc.
const Protocol = rtnetlink.ProtocolMark

// supportsMarks reports whether the kernel records which program added an address (IFA_PROTO). That
// is the case if the kernel version is recent enough, or if any of the given addresses has that
// attribute, as loopback addresses do on such kernels.
func (k *Kernel) supportsMarks(all []address) bool {
	return k.versionHasMarks || slices.ContainsFunc(all, func(a address) bool { return a.protocol != 0 })
}

// Release returns the release of the running kernel, as printed by uname -r.
func Release() string {
	var u unix.Utsname
	if unix.Uname(&u) != nil {
		return "(unknown release)" // uname(2) fails only for a bad pointer
	}
	return unix.ByteSliceToString(u.Release[:])
}

// SupportsAddressProtocol reports whether the kernel is Linux 5.18 or later, which records the
// program that added each address (IFA_PROTO).
func SupportsAddressProtocol() bool {
	var major, minor int
	if _, err := fmt.Sscanf(Release(), "%d.%d", &major, &minor); err != nil {
		return false
	}
	return major > 5 || (major == 5 && minor >= 18)
}

// isManaged reports whether a is managed by this daemon. A managed address has a short lifetime
// or, if it is permanent, permanentMetric. If the kernel supports marks, it also has the mark
// Protocol. The mark alone is not enough, because before Linux 6.3 it survives when another program
// replaces the address. An address that this Kernel added stays managed as long as it has a lifetime
// or that metric, even if another program's change removed the mark. The caller must hold
// k.configMu.
func (s *Snapshot) isManaged(a address) bool {
	if _, ok := s.k.added[identityKey(a.index, a.addr())]; ok {
		return !a.permanent || a.metric == permanentMetric
	}
	return s.isMarked(a) && !s.isHeldByOtherDaemon(a.addr())
}

// isMarked reports whether a appears to have been added by a quorate daemon, this one or another.
func (s *Snapshot) isMarked(a address) bool {
	if s.hasMarks && a.protocol != Protocol {
		return false
	}
	if a.permanent {
		return a.metric == permanentMetric
	}
	return a.lifetime <= maxLifetime
}

// isHeldByOtherDaemon reports whether another cluster's daemon on this host holds addr. Each daemon
// registers an address before adding it to an interface, so any such address that this Snapshot has
// seen is already registered.
func (s *Snapshot) isHeldByOtherDaemon(addr netip.Addr) bool {
	if s.otherDaemonAddrs == nil {
		s.otherDaemonAddrs = map[netip.Addr]bool{}
		if s.k.otherDaemonAddrs != nil {
			s.otherDaemonAddrs = s.k.otherDaemonAddrs()
		}
	}
	return s.otherDaemonAddrs[addr]
}

// isVIP reports whether a is a VIP rather than one of the host's own addresses. The caller must
// hold k.configMu.
func (s *Snapshot) isVIP(a address) bool {
	if _, added := s.k.added[identityKey(a.index, a.addr())]; added {
		return true
	}
	if a.protocol == Protocol && s.isMarked(a) {
		return true
	}
	return s.k.isVIP != nil && s.k.isVIP(a.addr())
}
