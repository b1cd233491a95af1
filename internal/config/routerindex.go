package config

import (
	"net/netip"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// RouterIndex finds groups that use the same VRRP ID on the same link and in the same address
// family, without comparing every pair of addresses. Two groups are known to share a link if they
// name the same interface, or if neither names an interface and their networks overlap.
type RouterIndex struct {
	names []string
	// In all three maps, the value is the index in names of the first matching group.
	byInterface map[interfaceKey]int

	// Two networks overlap only if one contains the other, so the maps below find overlaps by
	// looking up enclosing networks.
	// The networks of all configured VIPs; lookups consider only these.
	known     map[netip.Prefix]bool
	byNetwork map[networkKey]int // groups with exactly this network
	// By network, the first group that has a subnet of that network.
	bySupernet map[networkKey]int
}

type interfaceKey struct {
	id    uint8
	iface string
	is4   bool
}

type networkKey struct {
	id      uint8
	network netip.Prefix
}

// NewRouterIndex returns an empty index. The addresses must include the VIPs of all groups that
// will be added or looked up.
func NewRouterIndex(addresses []netip.Prefix) *RouterIndex {
	return &RouterIndex{
		byInterface: map[interfaceKey]int{},
		known:       slicesx.Set(slicesx.Map(addresses, netip.Prefix.Masked)),
		byNetwork:   map[networkKey]int{},
		bySupernet:  map[networkKey]int{},
	}
}

// enclosing returns the known networks that contain p, including the network of p itself.
func (x *RouterIndex) enclosing(p netip.Prefix) (out []netip.Prefix) {
	for bits := range p.Bits() + 1 {
		if network := netip.PrefixFrom(p.Addr(), bits).Masked(); x.known[network] {
			out = append(out, network)
		}
	}
	return out
}

// Add adds a group, which must have a VRRP ID, to the index.
func (x *RouterIndex) Add(g fsm.Group) {
	i := len(x.names)
	id := g.VRRP.ID
	x.names = append(x.names, g.Name)
	for _, p := range g.Addresses {
		if iface := g.AdvertInterface(); iface != "" {
			setIfAbsent(x.byInterface, interfaceKey{id, iface, p.Addr().Is4()}, i)
			continue
		}
		setIfAbsent(x.byNetwork, networkKey{id, p.Masked()}, i)
		for _, network := range x.enclosing(p) {
			setIfAbsent(x.bySupernet, networkKey{id, network}, i)
		}
	}
}

// Find returns the name of the earliest group in the index that uses the VRRP ID id on a link that
// g also uses.
func (x *RouterIndex) Find(id uint8, g fsm.Group) (name string, found bool) {
	first := len(x.names)
	for _, p := range g.Addresses {
		if iface := g.AdvertInterface(); iface != "" {
			first = lowerIndex(first, x.byInterface, interfaceKey{id, iface, p.Addr().Is4()})
			continue
		}
		first = lowerIndex(first, x.bySupernet, networkKey{id, p.Masked()})
		for _, network := range x.enclosing(p) {
			first = lowerIndex(first, x.byNetwork, networkKey{id, network})
		}
	}
	if first == len(x.names) {
		return "", false
	}
	return x.names[first], true
}

// lowerIndex returns m[key] if it exists and is less than i, and otherwise i.
func lowerIndex[K comparable](i int, m map[K]int, key K) int {
	if j, ok := m[key]; ok {
		return min(i, j)
	}
	return i
}

func setIfAbsent[K comparable, V any](m map[K]V, key K, value V) {
	if _, ok := m[key]; !ok {
		m[key] = value
	}
}
