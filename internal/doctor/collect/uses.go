package collect

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
)

// noInterface is the interface name reported for a VIP that matches no interface.
const noInterface = "any interface"

// An InterfaceResolver returns the name of the local interface for a group's VIP, or "" if there is
// none.
type InterfaceResolver func(fsm.Group, netip.Addr) string

// NewInterfaceResolver returns a resolver backed by a single snapshot of the kernel's state,
// because it may be called for thousands of VIPs. It is not safe for concurrent use.
func NewInterfaceResolver(k *kernel.Kernel) InterfaceResolver {
	v, err := k.CachedSnapshot()
	ipv4Links := map[string]string{} // by group name
	var resolve InterfaceResolver
	resolve = func(g fsm.Group, a netip.Addr) string {
		if name := g.InterfaceOf(a); name != "" || err != nil {
			return name
		}
		name, err := v.LinkFor(a, "")
		if a.Is4() || !errors.Is(err, vipctl.ErrNoSubnet) {
			return name
		}
		// As in the agent, such an IPv6 VIP follows the group's IPv4 VIPs.
		if _, known := ipv4Links[g.Name]; !known {
			ipv4Links[g.Name] = g.IPv4Interface(func(v4 netip.Addr) string { return resolve(g, v4) })
		}
		return ipv4Links[g.Name]
	}
	return resolve
}

// InterfaceUses returns the interfaces that the groups in doc use on this host. Groups announced by
// BGP use none.
func InterfaceUses(doc fsm.Document, resolve InterfaceResolver) []InterfaceUse {
	var out []InterfaceUse
	useOf := func(name string) *InterfaceUse { // the result is valid until the next call
		i := slices.IndexFunc(out, func(u InterfaceUse) bool { return u.Interface == name })
		if i < 0 {
			i = len(out)
			out = append(out, InterfaceUse{Interface: name})
		}
		return &out[i]
	}
	for _, g := range doc.Groups {
		if g.UsesBGP() {
			continue // clients reach the group through routers, not on a LAN
		}
		for _, p := range g.Addresses {
			addr := p.Addr()
			name := cmp.Or(resolve(g, addr), noInterface)
			u := useOf(name)
			u.VIPs = append(u.VIPs, addr)
			u.Prefixes = append(u.Prefixes, p)
			if addr.Is4() && p.IsSingleIP() {
				u.Slash32 = append(u.Slash32, addr)
			}
			if len(g.Routes)+len(g.Rules) > 0 {
				u.WithRoutes = append(u.WithRoutes, addr)
			}
			if g.KeepFor > 0 {
				u.Keeping = append(u.Keeping, addr)
			}
			if g.VMAC {
				u.WithVMAC = append(u.WithVMAC, addr)
			}
			useOf(cmp.Or(g.VRRP.Interface, name)).addAdverts(g.VRRP, addr)
		}
	}
	return out
}

// addAdverts records that the interface carries the adverts for a VIP, if its group sends any.
func (u *InterfaceUse) addAdverts(v fsm.VRRP, vip netip.Addr) {
	u.Unicast = u.Unicast || len(v.Unicast) > 0
	if v.ID != 0 && len(v.Unicast) == 0 {
		u.Adverts4 = u.Adverts4 || vip.Is4()
		u.Adverts6 = u.Adverts6 || vip.Is6()
	}
}
