package daemon

import (
	"net"
	"slices"
	"syscall"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/paths/pathstate"
	"github.com/quorate/quorate/vipctl/kernel"
)

// describeNodeInterface adds the state of the interface with the node address to s, if that may explain
// why a node is unreachable.
func (n *memberNode) describeNodeInterface(s *nodestatus.Status) {
	isDown := func(p nodestatus.PathStatus) bool { return p.State == pathstate.Down }
	lacksContact := func(m nodestatus.MemberStatus) bool { return !m.Alive || slices.ContainsFunc(m.Paths, isDown) }
	if s.Quorum && !slices.ContainsFunc(s.Members, lacksContact) {
		return
	}
	// The local route of an address names its interface, so the host's addresses need not be listed.
	nl := n.kernel.Netlink()
	routes, err := nl.RouteGetWithOptions(n.cfg.Address.Addr().AsSlice(), &netlink.RouteGetOptions{FIBMatch: true})
	if err != nil || len(routes) == 0 || routes[0].Type != syscall.RTN_LOCAL {
		return // NodeAddressMissing reports that
	}
	link, err := nl.LinkByIndex(routes[0].LinkIndex)
	if err != nil || link.Attrs().Flags&net.FlagLoopback != 0 {
		return
	}
	info := kernel.InfoOf(link.Attrs())
	s.NodeInterface = &nodestatus.InterfaceStatus{Name: info.Name, Up: info.Up, Carrier: info.Carrier}
}
