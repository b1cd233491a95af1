package collect

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// A testNeighbor is a neighbour entry created for another node's test address.
type testNeighbor struct {
	from    string // instance ID of the other node
	addr    netip.Addr
	family  int
	checkID string // ID of the check that uses the entry
}

// addTestNeighbors creates a neighbour entry with a placeholder MAC address for the test addresses
// of every other node. Linux accepts an unsolicited announcement only if it already has an entry
// for the address, so this makes the host behave like a client that has recently talked to it. No
// entry is created if a real host could have the address.
func (s *interfaceProbe) addTestNeighbors() (out []testNeighbor) {
	try := func(p testNeighbor) {
		if err := s.addTestNeighbor(p); err != nil {
			s.skipf(p.checkID, "%v", err)
			return
		}
		out = append(out, p)
	}
	for i, p := range s.Request.Nodes {
		if p.Instance == s.Self.String() {
			continue
		}
		v4, v6 := doctor.TestAddresses(s.Request.Nonce, i)
		if s.hasVIP(netip.Addr.Is4) {
			try(testNeighbor{p.Instance, v4, netlink.FAMILY_V4, "garp"})
		}
		if s.hasVIP(netip.Addr.Is6) && s.iface.Sysctls["disable_ipv6"] == 0 {
			try(testNeighbor{p.Instance, v6, netlink.FAMILY_V6, "na"})
		}
	}
	return out
}

func (s *interfaceProbe) addTestNeighbor(p testNeighbor) error {
	used, err := isSubnetInUse(p.addr, p.family)
	if err == nil && used {
		return fmt.Errorf("this host has an address in the subnet of %s, a documentation range used for the test; "+
			"run the command again to use another range", p.addr)
	}
	if err == nil {
		err = netlink.NeighAdd(s.neighborEntry(p))
	}
	if err != nil {
		return fmt.Errorf("add a neighbour entry for %s: %w", p.addr, err)
	}
	return nil
}

func (s *interfaceProbe) neighborEntry(p testNeighbor) *netlink.Neigh {
	return &netlink.Neigh{
		LinkIndex:    s.iface.Index,
		Family:       p.family,
		State:        unix.NUD_STALE,
		IP:           p.addr.AsSlice(),
		HardwareAddr: doctor.PlaceholderMAC(),
	}
}

// isSubnetInUse reports whether this host has an address in the same network as the test address
// addr. Test addresses come from the ranges reserved for documentation.
func isSubnetInUse(addr netip.Addr, family int) (bool, error) {
	bits := 24
	if addr.Is6() {
		bits = 20
	}
	network := netip.PrefixFrom(addr, bits).Masked()
	list, err := netlink.AddrList(nil, family)
	return slices.ContainsFunc(list, func(own netlink.Addr) bool {
		return network.Contains(rtnetlink.PrefixOf(own.IPNet).Addr())
	}), err
}

// collectTestNeighbors records whether the other nodes' ARP and NA announcements updated the
// neighbour entries that were created for the test, and then removes those entries.
func (s *interfaceProbe) collectTestNeighbors(neighbors []testNeighbor) {
	for _, p := range neighbors {
		list, err := netlink.NeighList(s.iface.Index, p.family)
		found := false
		for _, n := range list {
			if n.IP.Equal(p.addr.AsSlice()) {
				found = true
				s.out.addNeighborUpdate(doctor.NeighborUpdate{
					Interface: s.iface.Name,
					From:      p.from,
					IPv6:      p.addr.Is6(),
					Changed:   !bytes.Equal(n.HardwareAddr, doctor.PlaceholderMAC()),
				})
			}
		}
		if !found {
			s.skipf(p.checkID, "the neighbour entry for %s was removed during the test (%v)", p.addr, err)
		}
		if err := netlink.NeighDel(s.neighborEntry(p)); err != nil && !errors.Is(err, unix.ENOENT) &&
			!errors.Is(err, unix.ENODEV) {
			s.skipf(p.checkID, "failed to remove the neighbour entry for %s, which will expire on its own: %v",
				p.addr, err)
		}
	}
}
