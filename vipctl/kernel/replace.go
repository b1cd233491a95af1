package kernel

import (
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// The kernel cannot change the prefix length, label, scope or position of an IPv4 address, so such
// a VIP is deleted and added again. A placeholder, which is the same address with another prefix
// length, keeps the VIP on the interface meanwhile. Without it the host would drop packets, and the
// kernel would delete the routes that have the VIP as their source.

// newPlaceholder returns the placeholder for replacing the IPv4 address old with want.
func newPlaceholder(old, want address, lifetime time.Duration) address {
	bits := old.addr().BitLen()
	for bits == old.prefix.Bits() || bits == want.prefix.Bits() {
		bits--
	}
	return address{
		index:    old.index,
		prefix:   netip.PrefixFrom(old.addr(), bits),
		flags:    unix.IFA_F_NOPREFIXROUTE,
		lifetime: lifetime,
		scope:    want.scope,
		protocol: Protocol,
	}
}

// addPlaceholders adds as many of the placeholders as possible, and returns those that may exist.
// A VIP can be replaced without one. The caller must hold k.configMu.
func (k *Kernel) addPlaceholders(all []address) (added []address) {
	var b rtnetlink.Batch
	for _, a := range all {
		a.appendAdd(&b, unix.NLM_F_EXCL)
	}
	for i, err := range k.conn.Run(&b, false) {
		if mayHaveSucceeded(err) {
			added = append(added, all[i])
		}
	}
	return added
}

// findDisplaced returns the IPv4 VIPs among addrs that must be added again, so that the first VIP
// of each subnet becomes its primary address, as it would on a host that has none of them yet. The
// primary address is the source of the host's traffic to the subnet. The caller must hold
// k.configMu.
func (s *Snapshot) findDisplaced(addrs []vipctl.Address) map[netip.Addr]bool {
	bySubnet := map[linkNetwork][]vipctl.Address{}
	for _, a := range addrs {
		if a.Prefix.Addr().Is4() && !a.Prefix.IsSingleIP() {
			subnet := linkNetwork{a.Link, a.Prefix.Masked()}
			bySubnet[subnet] = append(bySubnet[subnet], a)
		}
	}
	displaced := map[netip.Addr]bool{}
	for subnet, vips := range bySubnet {
		d, err := s.lookupLink(subnet.link)
		if err != nil {
			continue // planAddress reports the error
		}
		isPrimary := func(a vipctl.Address) bool {
			return slices.ContainsFunc(s.entriesOn(d.Index, a.Prefix.Addr()), func(have address) bool {
				return have.prefix == a.Prefix && have.flags&unix.IFA_F_SECONDARY == 0
			})
		}
		primary := slices.IndexFunc(vips, isPrimary)
		if primary < 0 || primary == 0 && s.hasAddress(vips[0], d) {
			continue
		}
		for _, a := range vips[1:] {
			displaced[a.Prefix.Addr()] = true
		}
	}
	return displaced
}
