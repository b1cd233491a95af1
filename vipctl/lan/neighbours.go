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
	addrs, err := lans.kernel.AddressesOf(l.Index)
	if err != nil {
		return none, fmt.Errorf("interface %s: %w", link, err)
	}
	var own []netip.Prefix
	for _, a := range addrs {
		own = append(own, a.Prefix)
	}
	var known []vipctl.Neighbour
	err = lans.kernel.WithOwnConn(func(c *rtnetlink.Conn) error {
		return c.Neighbours(l.Index, func(n netlink.Neigh) { known = appendResolved(known, n) })
	})
	if err != nil {
		return none, fmt.Errorf("list neighbours on %s: %w", link, err)
	}
	return vipctl.LANSegment{
		Networks:   vipctl.Networks(own),
		Neighbours: vipctl.NewestNeighbours(known, vipctl.MaxNeighbours),
	}, nil
}

// maxCandidates limits the entries that are kept in memory while a neighbor table is read.
const maxCandidates = 8 * vipctl.MaxNeighbours

// appendResolved appends n to known if the neighbor has been seen. If known is full, only its most
// recent entries are kept.
func appendResolved(known []vipctl.Neighbour, n netlink.Neigh) []vipctl.Neighbour {
	addr, ok := netip.AddrFromSlice(n.IP)
	mac, unicast := vipctl.MACOf(n.HardwareAddr)
	if !ok || !unicast || n.State&resolvedStates == 0 {
		return known
	}
	if len(known) == maxCandidates {
		known = vipctl.NewestNeighbours(known, vipctl.MaxNeighbours)
	}
	age := time.Duration(min(n.Confirmed, n.Used, n.Updated)) * clockTick
	return append(known, vipctl.Neighbour{Addr: addr.Unmap(), MAC: mac, Age: age})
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
