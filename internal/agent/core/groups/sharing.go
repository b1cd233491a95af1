package groups

import (
	"net/netip"
	"slices"

	"github.com/quorate/quorate/internal/agent/core"
)

// sharing returns the groups that can have an address on this host: by the document, or because they had it there before. It
// keeps a table, because a thousand groups that begin at once would otherwise each ask all others.
func (r *roster) sharing(addr netip.Addr) []*group {
	if r.sharers == nil {
		r.sharers = map[netip.Addr][]*group{}
		for _, g := range r.all() {
			r.share(g, g.def.OnLinks())
			r.share(g, core.OnLinks(g.bound))
			r.share(g, core.OnLinks(g.leaving.At))
		}
	}
	return r.sharers[addr]
}

func (r *roster) share(g *group, addrs []netip.Addr) {
	for _, a := range addrs {
		if of := r.sharers[a]; !slices.Contains(of, g) {
			r.sharers[a] = append(of, g)
		}
	}
}
