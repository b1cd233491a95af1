package host

import (
	"net/netip"
	"slices"
	"sync"

	"github.com/quorate/quorate/fsm"
)

// An Index finds the groups of a document by their addresses, as OnLinks has them. A document is never changed, only replaced by another, so the index is
// made once for each. Any goroutine may use it, and the zero value is ready to use.
type GroupIndex struct {
	mu     sync.Mutex
	groups []fsm.Group // the groups of the document for which byAddr was made
	byAddr map[netip.Addr]*fsm.Group
}

// Having returns all groups that have an address. Only a link-local one can be in several.
func (x *GroupIndex) GroupsWith(d fsm.Document, a netip.Addr) (groups []*fsm.Group) {
	first := x.ByAddress(d)[a]
	for i := range d.Groups {
		if g := &d.Groups[i]; first != nil && (g == first || fsm.OneLink(a) && slices.Contains(g.Addrs(), a)) {
			groups = append(groups, g)
		}
	}
	return groups
}

// Of returns the document's groups by address. A link-local address without a zone stands for the first group that has it. The caller
// must not change the map.
func (x *GroupIndex) ByAddress(d fsm.Document) map[netip.Addr]*fsm.Group {
	x.mu.Lock()
	defer x.mu.Unlock()
	same := len(d.Groups) == len(x.groups) && (len(d.Groups) == 0 || &d.Groups[0] == &x.groups[0])
	if same && x.byAddr != nil {
		return x.byAddr
	}
	x.groups, x.byAddr = d.Groups, map[netip.Addr]*fsm.Group{}
	for i := range d.Groups {
		for _, a := range d.Groups[i].OnLinks() {
			x.byAddr[a] = &d.Groups[i]
			if plain := a.WithZone(""); x.byAddr[plain] == nil {
				x.byAddr[plain] = &d.Groups[i]
			}
		}
	}
	return x.byAddr
}
