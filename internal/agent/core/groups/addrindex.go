package groups

import (
	"net/netip"
	"slices"

	"github.com/quorate/quorate/internal/agent/core"
)

// groupsWithAddr returns the groups that might have addr on this host, because it is configured for
// them or they installed it earlier. It uses an index to avoid quadratic work when this node starts
// serving a thousand groups at once.
func (t *groupTable) groupsWithAddr(addr netip.Addr) []*group {
	if t.byAddr == nil {
		t.byAddr = map[netip.Addr][]*group{}
		for _, g := range t.all() {
			t.indexAddrs(g, g.def.ScopedAddrs())
			t.indexAddrs(g, core.ZonedAddrs(g.installed.bound))
			t.indexAddrs(g, core.ZonedAddrs(g.installed.leaving.Addrs))
		}
	}
	return t.byAddr[addr]
}

func (t *groupTable) indexAddrs(g *group, addrs []netip.Addr) {
	for _, a := range addrs {
		if indexed := t.byAddr[a]; !slices.Contains(indexed, g) {
			t.byAddr[a] = append(indexed, g)
		}
	}
}
