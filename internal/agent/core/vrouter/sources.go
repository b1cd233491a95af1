package vrouter

import (
	"net/netip"
	"slices"

	"github.com/quorate/quorate/internal/agent/core"
)

// ClusterSources tells the VRRP speaker which addresses belong to the daemons of the other nodes.
// The speaker prefers the checksum variant of other addresses, and shows only those as
// external routers. Whether this node yields is decided for each advert; see isOwnAdvert.
type ClusterSources struct {
	listed []netip.Addr // the speaker's current list, sorted
	// takenOver holds the addresses of members from which an external router has advertised. They
	// stay off the list until the member's daemon is reachable.
	takenOver map[netip.Addr]bool
}

// Refresh updates the list from the cluster's nodes and their reports. An unreachable node stays on
// the list, so that its last adverts are not shown as those of an external router.
func (c *ClusterSources) Refresh(s *core.NodeState) {
	var listed []netip.Addr
	takenOver := map[netip.Addr]bool{}
	for _, n := range s.Nodes() {
		if !sendsAdverts(s, n) {
			continue
		}
		for _, addr := range append([]netip.Addr{nodeSource(n)}, s.Peer(n.ID).Sources...) {
			if c.takenOver[addr] && !s.IsReachableFromHere(s.Now, n.ID) {
				takenOver[addr] = true
			} else {
				listed = append(listed, addr)
			}
		}
	}
	c.takenOver = takenOver
	slices.SortFunc(listed, netip.Addr.Compare)
	c.publish(s, slices.Compact(listed))
}

// recordExternal records that an external router has advertised from the address.
func (c *ClusterSources) recordExternal(s *core.NodeState, from netip.Addr) {
	i, isListed := slices.BinarySearchFunc(c.listed, from, netip.Addr.Compare)
	if !isListed {
		return
	}
	c.takenOver[from] = true
	c.publish(s, slices.Concat(c.listed[:i], c.listed[i+1:]))
}

// publish passes the list to the speaker if it has changed.
func (c *ClusterSources) publish(s *core.NodeState, listed []netip.Addr) {
	if !slices.Equal(listed, c.listed) {
		c.listed = listed
		s.Emit(core.SetClusterSources{Sources: listed})
	}
}
