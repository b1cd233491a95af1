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
type planting struct {
	from   string // instance
	addr   netip.Addr
	family int
	check  string // the id of the check that it is for
}

// plant makes a neighbour entry for the test address of each other node, with a hardware address that nobody has. Linux only
// follows an unsolicited announcement if it has an entry for the address already. So the host is now like one that has just
// spoken with the address. plant makes no entry if another host could have the address.
func (s *deviceSurvey) plant() (out []planting) {
	try := func(p planting) {
		if err := s.plantOne(p); err != nil {
			s.unlooked(p.check, "%v", err)
			return
		}
		out = append(out, p)
	}
	for i, p := range s.Request.Nodes {
		if p.Instance == s.Self.String() {
			continue
		}
		four, six := doctor.TestAddresses(s.Request.Nonce, i)
		if s.serves(netip.Addr.Is4) {
			try(planting{p.Instance, four, netlink.FAMILY_V4, "garp"})
		}
		if s.serves(netip.Addr.Is6) && s.device.Sysctls["disable_ipv6"] == 0 {
			try(planting{p.Instance, six, netlink.FAMILY_V6, "na"})
		}
	}
	return out
}

func (s *deviceSurvey) plantOne(p planting) error {
	used, err := inUse(p.addr, p.family)
	if err == nil && used {
		return fmt.Errorf("this host has an address in the network of %s, which is for documentation; try again, "+
			"another network is taken then", p.addr)
	}
	if err == nil {
		err = netlink.NeighAdd(s.entry(p))
	}
	if err != nil {
		return fmt.Errorf("make a neighbour entry for %s: %w", p.addr, err)
	}
	return nil
}

func (s *deviceSurvey) entry(p planting) *netlink.Neigh {
	return &netlink.Neigh{LinkIndex: s.device.Index, Family: p.family, State: unix.NUD_STALE, IP: p.addr.AsSlice(), HardwareAddr: doctor.PlantedMAC()}
}

// inUse reports whether this host has an address in the same network as addr.
func inUse(addr netip.Addr, family int) (bool, error) {
	bits := 24
	if addr.Is6() {
		bits = 20
	}
	network := netip.PrefixFrom(addr, bits).Masked()
	list, err := netlink.AddrList(nil, family)
	return slices.ContainsFunc(list, func(own netlink.Addr) bool { return network.Contains(rtnetlink.PrefixOf(own.IPNet).Addr()) }), err
}

// harvest looks whether the announcements changed the entries, and removes the entries.
func (s *deviceSurvey) harvest(planted []planting) {
	for _, p := range planted {
		list, err := netlink.NeighList(s.device.Index, p.family)
		found := false
		for _, n := range list {
			if n.IP.Equal(p.addr.AsSlice()) {
				found = true
				s.out.learn(doctor.Learnt{Device: s.device.Name, From: p.from, IPv6: p.addr.Is6(),
					Changed: !bytes.Equal(n.HardwareAddr, doctor.PlantedMAC())})
			}
		}
		if !found {
			s.unlooked(p.check, "the neighbour entry for %s went before its time (%v)", p.addr, err)
		}
		if err := netlink.NeighDel(s.entry(p)); err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ENODEV) {
			s.unlooked(p.check, "remove the neighbour entry for %s, which goes by itself: %v", p.addr, err)
		}
	}
}
