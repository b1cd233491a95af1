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
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// A testNeighbor is a neighbour entry created for another node's test address.
type testNeighbor struct {
	from    string // instance ID of the other node
	addr    netip.Addr
	family  int
	checkID finding.ID // ID of the check that uses the entry
}

// addTestNeighbors creates a neighbour entry with a placeholder MAC address for the test addresses
// of every other node. Linux accepts an unsolicited announcement only if it already has an entry
// for the address, so this makes the host behave like a client that has recently talked to it. No
// entry is created if a real host could have the address.
func (p *interfaceProbe) addTestNeighbors() (out []testNeighbor) {
	try := func(n testNeighbor) {
		if err := p.addTestNeighbor(n); err != nil {
			p.skipf(n.checkID, "%v", err)
			return
		}
		out = append(out, n)
	}
	for i, node := range p.Request.Nodes {
		if node.Instance == p.Self.String() {
			continue
		}
		v4, v6 := doctor.TestAddresses(p.Request.Nonce, i)
		if p.hasVIP(netip.Addr.Is4) {
			try(testNeighbor{node.Instance, v4, netlink.FAMILY_V4, "garp"})
		}
		if p.hasVIP(netip.Addr.Is6) && p.iface.Sysctls["disable_ipv6"] == 0 {
			try(testNeighbor{node.Instance, v6, netlink.FAMILY_V6, "na"})
		}
	}
	return out
}

func (p *interfaceProbe) addTestNeighbor(n testNeighbor) error {
	used, err := isSubnetInUse(n.addr, n.family)
	if err == nil && used {
		return fmt.Errorf("this host has an address in the subnet of %s, a documentation range used for the test; "+
			"run the command again to use another range", n.addr)
	}
	if err == nil {
		err = netlink.NeighAdd(p.neighborEntry(n))
	}
	if err != nil {
		return fmt.Errorf("add a neighbour entry for %s: %w", n.addr, err)
	}
	return nil
}

func (p *interfaceProbe) neighborEntry(n testNeighbor) *netlink.Neigh {
	return &netlink.Neigh{
		LinkIndex:    p.iface.Index,
		Family:       n.family,
		State:        unix.NUD_STALE,
		IP:           n.addr.AsSlice(),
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
	list, err := rtnetlink.Dump("addresses", func() ([]netlink.Addr, error) { return netlink.AddrList(nil, family) })
	return slices.ContainsFunc(list, func(own netlink.Addr) bool {
		return network.Contains(rtnetlink.PrefixOf(own.IPNet).Addr())
	}), err
}

// collectTestNeighbors records whether the other nodes' ARP and NA announcements updated the
// neighbour entries that were created for the test, and then removes those entries.
func (p *interfaceProbe) collectTestNeighbors(neighbors []testNeighbor) {
	for _, n := range neighbors {
		list, err := rtnetlink.Dump("neighbours", func() ([]netlink.Neigh, error) {
			return netlink.NeighList(p.iface.Index, n.family)
		})
		found := false
		for _, entry := range list {
			if entry.IP.Equal(n.addr.AsSlice()) {
				found = true
				p.out.addNeighborUpdate(doctor.NeighborUpdate{
					Interface: p.iface.Name,
					From:      n.from,
					IPv6:      n.addr.Is6(),
					Changed:   !bytes.Equal(entry.HardwareAddr, doctor.PlaceholderMAC()),
				})
			}
		}
		if !found {
			p.skipf(n.checkID, "the neighbour entry for %s was removed during the test (%v)", n.addr, err)
		}
		if err := netlink.NeighDel(p.neighborEntry(n)); err != nil && !errors.Is(err, unix.ENOENT) &&
			!errors.Is(err, unix.ENODEV) {
			p.skipf(n.checkID, "failed to remove the neighbour entry for %s, which will expire on its own: %v",
				n.addr, err)
		}
	}
}
