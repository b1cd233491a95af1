package groups

import (
	"net/netip"
	"slices"

	"github.com/quorate/quorate/internal/agent/core"
)

// groupsWithAddr returns the groups that might have addr on this host, because it is configured for
// them or they installed it earlier. It uses an index to avoid quadratic work when this node starts
// serving a thousand groups at once.
func (r *groupTable) groupsWithAddr(addr netip.Addr) []*group {
	if r.byAddr == nil {
		r.byAddr = map[netip.Addr][]*group{}
		for _, g := range r.all() {
			r.indexAddrs(g, g.def.ScopedAddrs())
			r.indexAddrs(g, core.ZonedAddrs(g.installed.bound))
			r.indexAddrs(g, core.ZonedAddrs(g.installed.leaving.Addrs))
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
