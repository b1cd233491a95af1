package kernel

import (
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// Protocol marks everything that this program puts into the kernel. It is the protocol number of its addresses
// (IFA_PROTO, from Linux 5.18), routes and rules, which ip(8) shows as "proto 112". VRRP has the same number in IP.
// Neither include/uapi/linux/rtnetlink.h nor the files rt_protos and rt_addrprotos of iproute2 give it to anybody else
// (keepalived has 18). The daemons of two clusters in one network namespace have the same mark: see HeldByOthers.
const Protocol = rtnetlink.Mark

// marks reports whether the kernel says who has put an address there. It does if it says so for any address, such as
// those of loopback, or if it is recent enough.
func (k *Kernel) supportsMarks(all []address) bool {
	return k.versionHasMarks || slices.ContainsFunc(all, func(a address) bool { return a.protocol != 0 })
}

// Release returns the version of the running kernel.
func Release() string {
	var u unix.Utsname
	if unix.Uname(&u) != nil {
		return "of an unknown release" // uname(2) fails only for a bad pointer
	}
	return unix.ByteSliceToString(u.Release[:])
}

// MarksAddresses reports whether this is Linux 5.18 or later, which remembers for each address who has put it there.
func MarksAddresses() bool {
	var major, minor int
	_, err := fmt.Sscanf(Release(), "%d.%d", &major, &minor)
	return err == nil && (major > 5 || major == 5 && minor >= 18)
}

// ours reports whether the address is ours. Such an address has a short lifetime, and our mark if the kernel has marks.
// The mark alone is not enough: before Linux 6.3 an address keeps it when another program writes the address anew. An
// address that this Kernel has put there is ours as long as it has a lifetime, even if another program's change has
// removed the mark. The caller must hold k.addrs.
func (v *View) isOurs(a address) bool {
	if _, ok := v.k.added[identityKey(a.index, a.addr())]; ok {
		return !a.permanent
	}
	return v.isMarked(a) && !v.isHeldByOtherDaemon(a.addr())
}

// marked reports whether a daemon like this one has put the address there.
func (v *View) isMarked(a address) bool {
	return !a.permanent && a.lifetime <= maxLifetime && (a.protocol == Protocol || !v.hasMarks)
}

// ofOthers reports whether another daemon has the address. Each daemon says so before it puts an address there, and so
// before this View can have seen it.
func (v *View) isHeldByOtherDaemon(addr netip.Addr) bool {
	if v.otherDaemonAddrs == nil {
		v.otherDaemonAddrs = map[netip.Addr]bool{}
		if v.k.otherDaemonAddrs != nil {
			v.otherDaemonAddrs = v.k.otherDaemonAddrs()
		}
	}
	return v.otherDaemonAddrs[addr]
}

// virtual reports whether a is a virtual address and not the host's own. The caller must hold k.addrs.
func (v *View) isVIP(a address) bool {
	_, added := v.k.added[identityKey(a.index, a.addr())]
	return added || a.protocol == Protocol && v.isMarked(a) || v.k.isVIP != nil && v.k.isVIP(a.addr())
}
