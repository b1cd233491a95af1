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

// A planting is a neighbour entry that was made for the test address of another node.
type testNeighbor struct {
	from    string // instance
	addr    netip.Addr
	family  int
	checkID string // the id of the check that it is for
}

// plant makes a neighbour entry for the test address of each other node, with a hardware address that nobody has. Linux only
// follows an unsolicited announcement if it has an entry for the address already. So the host is now like one that has just
// spoken with the address. plant makes no entry if another host could have the address.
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
		return fmt.Errorf("this host has an address in the network of %s, which is for documentation; try again, "+
			"another network is taken then", p.addr)
	}
	if err == nil {
		err = netlink.NeighAdd(s.neighborEntry(p))
	}
	if err != nil {
		return fmt.Errorf("make a neighbour entry for %s: %w", p.addr, err)
	}
	return nil
}

func (s *interfaceProbe) neighborEntry(p testNeighbor) *netlink.Neigh {
	return &netlink.Neigh{LinkIndex: s.iface.Index, Family: p.family, State: unix.NUD_STALE, IP: p.addr.AsSlice(), HardwareAddr: doctor.PlaceholderMAC()}
}

// inUse reports whether this host has an address in the same network as addr.
func isSubnetInUse(addr netip.Addr, family int) (bool, error) {
	bits := 24
	if addr.Is6() {
		bits = 20
	}
	network := netip.PrefixFrom(addr, bits).Masked()
	list, err := netlink.AddrList(nil, family)
	return slices.ContainsFunc(list, func(own netlink.Addr) bool { return network.Contains(rtnetlink.PrefixOf(own.IPNet).Addr()) }), err
}

// harvest looks whether the announcements changed the entries, and removes the entries.
func (s *interfaceProbe) collectTestNeighbors(neighbors []testNeighbor) {
	for _, p := range neighbors {
		list, err := netlink.NeighList(s.iface.Index, p.family)
		found := false
		for _, n := range list {
			if n.IP.Equal(p.addr.AsSlice()) {
				found = true
				s.out.addNeighborUpdate(doctor.NeighborUpdate{Interface: s.iface.Name, From: p.from, IPv6: p.addr.Is6(),
					Changed: !bytes.Equal(n.HardwareAddr, doctor.PlaceholderMAC())})
			}
		}
		if !found {
			s.skipf(p.checkID, "the neighbour entry for %s went before its time (%v)", p.addr, err)
		}
		if err := netlink.NeighDel(s.neighborEntry(p)); err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ENODEV) {
			s.skipf(p.checkID, "remove the neighbour entry for %s, which goes by itself: %v", p.addr, err)
		}
	}
}
