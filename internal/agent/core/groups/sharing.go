package groups

import (
	"net/netip"
	"slices"

	"github.com/quorate/quorate/internal/agent/core"
)

// sharing returns the groups that can have an address on this host: by the document, or because they had it there before. It
// keeps a table, because a thousand groups that begin at once would otherwise each ask all others.
func (r *groupTable) groupsWithAddr(addr netip.Addr) []*group {
	if r.byAddr == nil {
		r.byAddr = map[netip.Addr][]*group{}
		for _, g := range r.all() {
			r.indexAddrs(g, g.def.OnLinks())
			r.indexAddrs(g, core.ZonedAddrs(g.bound))
			r.indexAddrs(g, core.ZonedAddrs(g.leaving.Addrs))
		}
	}
	return r.byAddr[addr]
}

func (r *groupTable) indexAddrs(g *group, addrs []netip.Addr) {
	for _, a := range addrs {
		if indexed := r.byAddr[a]; !slices.Contains(indexed, g) {
			r.byAddr[a] = append(indexed, g)
		}
	}
}
