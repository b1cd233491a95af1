package host

import (
	"net/netip"
	"slices"
	"sync"

	"github.com/quorate/quorate/fsm"
)

// A GroupIndex finds the groups of a cluster configuration by address. An IPv6 link-local address
// has its interface name as the zone, as in fsm.Group.ScopedAddrs. Configurations are immutable, so
// the index is built once for each. It is safe for concurrent use, and the zero value is ready to
// use.
type GroupIndex struct {
	mu     sync.Mutex
	groups []fsm.Group // the groups from which byAddr was built
	byAddr map[netip.Addr]*fsm.Group
}

// GroupsWith returns all groups that contain the address. Only a link-local address can be in more
// than one.
func (idx *GroupIndex) GroupsWith(d fsm.Document, a netip.Addr) (groups []*fsm.Group) {
	first := idx.ByAddress(d)[a]
	if first == nil {
		return nil
	}
	for i := range d.Groups {
		if g := &d.Groups[i]; g == first || (fsm.IsIPv6LinkLocal(a) && slices.Contains(g.Addrs(), a)) {
			groups = append(groups, g)
		}
	}
	return groups
}

// ByAddress returns the groups of d by address. A link-local address without a zone maps to the
// first group that contains it. The caller must not modify the map.
func (idx *GroupIndex) ByAddress(d fsm.Document) map[netip.Addr]*fsm.Group {
	idx.mu.Lock()
	defer idx.mu.Unlock()
	same := len(d.Groups) == len(idx.groups) && (len(d.Groups) == 0 || &d.Groups[0] == &idx.groups[0])
	if same && idx.byAddr != nil {
		return idx.byAddr
	}
	idx.groups = d.Groups
	idx.byAddr = map[netip.Addr]*fsm.Group{}
	for i := range d.Groups {
		for _, a := range d.Groups[i].ScopedAddrs() {
			idx.byAddr[a] = &d.Groups[i]
			if plain := a.WithZone(""); idx.byAddr[plain] == nil {
				idx.byAddr[plain] = &d.Groups[i]
			}
		}
	}
	return idx.byAddr
}
