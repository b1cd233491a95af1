package groups

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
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
			t.indexAddrs(g, core.ZonedAddrs(g.change.leaving.Addrs))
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

// onAddrsRemoved runs the state machines of the groups that might be waiting for the removal of
// addrs from this host (see isAddressInUse).
func (gs *Groups) onAddrsRemoved(addrs []vipctl.Address) {
	for _, p := range addrs {
		for _, g := range gs.table.groupsWithAddr(p.ScopedAddr()) {
			g.MarkDirty()
		}
	}
}

// groupsWithVIP is like groupsWithAddr for an address without a zone. The index distinguishes
// link-local addresses by their configured interface, so any group might have such an address.
func (t *groupTable) groupsWithVIP(addr netip.Addr) []*group {
	if fsm.IsIPv6LinkLocal(addr) {
		return t.all()
	}
	return t.groupsWithAddr(addr)
}

// checkIndexed returns an error if the index exists and lacks an address that g has on this host.
func (t *groupTable) checkIndexed(g *group) error {
	if t.byAddr == nil {
		return nil
	}
	for _, addrs := range [][]vipctl.Address{g.installed.bound, g.change.leaving.Addrs} {
		for _, p := range addrs {
			if addr := p.Prefix.Addr(); !fsm.IsIPv6LinkLocal(addr) && !slices.Contains(t.byAddr[addr], g) {
				return fmt.Errorf("group %s has %s on this host, but the index of addresses does not list it", g.name, addr)
			}
		}
	}
	return nil
}
