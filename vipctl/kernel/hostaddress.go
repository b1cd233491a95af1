package kernel

import (
	"net/netip"

	"golang.org/x/sys/unix"
)

// ahead returns those of our IPv4 addresses on a device that come before the host's own one in the same network.
//
// The host uses the first address of a network as the source of what it sends, and that address has the network's
// route. The host's own address may go away and come back, for instance by ifup, or by a DHCP client that starts again
// or is slow at boot. Meanwhile ours becomes the first one, and the kernel would leave it so. Then connections of the
// host would begin at the virtual address, and break when that moves. So ours are put behind the host's again. If the
// first address belongs to another program, that does not help, and nothing is done.
func (v *View) findMisordered(index int) map[netip.Addr]bool {
	type row struct {
		ours []netip.Addr // our addresses from the first one on
		over bool         // an address that is not ours has followed
	}
	rows := map[netip.Prefix]*row{}
	out := map[netip.Addr]bool{}
	for _, a := range v.addresses {
		if a.index != index || !a.addr().Is4() {
			continue
		}
		r := rows[a.prefix.Masked()]
		if r == nil {
			r = &row{}
			rows[a.prefix.Masked()] = r
		}
		switch {
		case r.over:
		case v.isVIP(a):
			r.ours = append(r.ours, a.addr())
		default:
			r.over = true
			for _, addr := range r.ours {
				out[addr] = a.flags&unix.IFA_F_SECONDARY != 0
			}
		}
	}
	return out
}
