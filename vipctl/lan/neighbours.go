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

// resolvedStates are the neighbor states which imply that the neighbor has been seen.
const resolvedStates = netlink.NUD_REACHABLE | netlink.NUD_STALE | netlink.NUD_DELAY | netlink.NUD_PROBE

// clockTick is the unit of the ages in the neighbor table. USER_HZ is 100 on every architecture
// except Alpha.
const clockTick = 10 * time.Millisecond

// Neighbours returns the kernel's view of the LAN on an interface: the networks in which this host
// has addresses, and the resolved entries of the neighbor table, most recent first and at most
// vipctl.MaxNeighbours per address family.
func (lans LANs) Neighbours(link string) (none vipctl.LANSegment, err error) {
	l, err := lans.kernel.Link(link)
	if err != nil {
		return none, fmt.Errorf("list neighbours: %w", err)
	}
	addrs, err := rtnetlink.Dump("addresses of "+link, func() ([]netlink.Addr, error) {
		return lans.kernel.Netlink().AddrList(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: link, Index: l.Index}},
			netlink.FAMILY_ALL)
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
	return vipctl.LANSegment{
		Networks:   vipctl.Networks(own),
		Neighbours: vipctl.NewestNeighbours(known, vipctl.MaxNeighbours),
	}, nil
}

// AddNeighbours adds neighbors to the kernel's neighbor table for an interface, in the state STALE.
// The kernel can then send to them without first resolving their MAC addresses, which would fail
// for hosts that do not receive broadcasts. Existing entries are left unchanged. If a neighbor has
// moved, the kernel resolves it again after a few seconds, as usual. AddNeighbours continues after
// an error and returns the first one.
func (lans LANs) AddNeighbours(link string, neighbours []vipctl.Neighbour) error {
	l, err := lans.kernel.Link(link)
	if err != nil {
		return fmt.Errorf("add neighbour entries: %w", err)
	}
	var firstErr error
	for _, n := range neighbours {
		err := lans.kernel.Netlink().NeighAdd(&netlink.Neigh{
			LinkIndex: l.Index, State: netlink.NUD_STALE, IP: n.Addr.AsSlice(), HardwareAddr: n.MAC[:],
		})
		if err != nil && !errors.Is(err, unix.EEXIST) && firstErr == nil {
			firstErr = fmt.Errorf("add neighbour entry %s on %s: %w", n.Addr, link, err)
		}
	}
	return firstErr
}
