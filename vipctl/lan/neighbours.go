package lan

import (
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// talked has the states that mean that a neighbour was heard.
const resolvedStates = netlink.NUD_REACHABLE | netlink.NUD_STALE | netlink.NUD_DELAY | netlink.NUD_PROBE

// clockTick is the unit of the kernel's ages: USER_HZ is 100 everywhere but on Alpha.
const clockTick = 10 * time.Millisecond

// Neighbours returns what the kernel knows about the LAN on a device. That is the networks in which this host has
// addresses there, and the hosts that have talked with it, the latest first and at most vipctl.MaxNeighbours of each
// family.
func (lans LANs) Neighbours(link string) (none vipctl.Segment, err error) {
	l, err := lans.kernel.Link(link)
	if err != nil {
		return none, fmt.Errorf("list neighbours: %w", err)
	}
	addrs, err := rtnetlink.Dump("addresses of "+link, func() ([]netlink.Addr, error) {
		return lans.kernel.Netlink().AddrList(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: link, Index: l.Index}}, netlink.FAMILY_ALL)
	})
	if err != nil {
		return none, err
	}
	var own []netip.Prefix
	for _, a := range addrs {
		own = append(own, rtnetlink.PrefixOf(a.IPNet))
	}
	table, err := rtnetlink.Dump("neighbours on "+link, func() ([]netlink.Neigh, error) {
		return lans.kernel.Netlink().NeighList(l.Index, netlink.FAMILY_ALL)
	})
	if err != nil {
		return none, err
	}
	var known []vipctl.Neighbour
	for _, n := range table {
		addr, ok := netip.AddrFromSlice(n.IP)
		mac, unicast := vipctl.MACOf(n.HardwareAddr)
		if ok && unicast && n.State&resolvedStates != 0 {
			age := time.Duration(min(n.Confirmed, n.Used, n.Updated)) * clockTick
			known = append(known, vipctl.Neighbour{Addr: addr.Unmap(), MAC: mac, Age: age})
		}
	}
	return vipctl.Segment{Networks: vipctl.Networks(own), Neighbours: vipctl.Newest(known, vipctl.MaxNeighbours)}, nil
}

// Acquaint adds the neighbours to the kernel's table for the device, as if it had heard them some time ago. So the
// kernel can answer them without asking for their hardware address first, which hosts that hear no broadcasts would not
// answer. Existing entries stay as they are. If a neighbour has moved, the kernel asks for it after some seconds, as
// always. After an error Acquaint goes on, and it returns the first error.
func (lans LANs) Acquaint(link string, neighbours []vipctl.Neighbour) error {
	l, err := lans.kernel.Link(link)
	if err != nil {
		return fmt.Errorf("get to know neighbours: %w", err)
	}
	var firstErr error
	for _, n := range neighbours {
		err := lans.kernel.Netlink().NeighAdd(&netlink.Neigh{
			LinkIndex: l.Index, State: netlink.NUD_STALE, IP: n.Addr.AsSlice(), HardwareAddr: n.MAC[:],
		})
		if err != nil && !errors.Is(err, unix.EEXIST) && firstErr == nil {
			firstErr = fmt.Errorf("get to know neighbour %s on %s: %w", n.Addr, link, err)
		}
	}
	return firstErr
}
