package config

import (
	"fmt"
	"net/netip"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/netipx"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A WiderPrefix is a VIP whose subnet is larger than the host's own subnet around it. The daemon adds no
// route for a VIP in one of the host's subnets, whereas keepalived and ip(8) do.
type WiderPrefix struct {
	Group string
	Problem
}

// WiderPrefixes returns the first such VIP of each group and subnet, unless the group has a route to the
// subnet, or the VIP has noprefixroute.
func WiderPrefixes(doc fsm.Document, links []Link) (out []WiderPrefix) {
	isVIP := slicesx.Set(doc.Addrs())
	links = WithoutAddresses(links, func(a LinkAddress) bool { return isVIP[a.Prefix.Addr()] })
	for _, g := range doc.Groups {
		handled := slicesx.Set(slicesx.Map(g.Routes, func(r fsm.Route) netip.Prefix { return r.To }))
		for _, vip := range g.Addresses {
			subnet := vip.Masked()
			if handled[subnet] || g.Specs[vip.Addr()].NoPrefixRoute || fsm.IsIPv6LinkLocal(vip.Addr()) {
				continue
			}
			iface := VIPInterface(g, vip.Addr(), links)
			own := widestSubnet(vip.Addr(), iface, links)
			if !own.IsValid() || own.Bits() <= vip.Bits() {
				continue
			}
			handled[subnet] = true
			out = append(out, WiderPrefix{g.Name, Problem{
				Path: vipPath(g.Name, vip),
				Text: fmt.Sprintf("%s is wider than this host's subnet %s, and unlike keepalived, quorate adds no "+
					"route to the rest of %s, so clients there may get no reply", vip, own, subnet),
				Hint: fmt.Sprintf("add routes: [{to: %s, interface: %s}] to the group, or use /%d if no route is needed",
					subnet, iface, own.Bits()),
			}})
		}
	}
	return out
}

// widestSubnet returns the largest subnet of the interface that contains a, or the zero Prefix.
func widestSubnet(a netip.Addr, iface string, links []Link) (widest netip.Prefix) {
	link, _ := slicesx.Find(links, func(l Link) bool { return l.Name == iface })
	for _, own := range link.Addresses {
		if netipx.SubnetCovers(own.Prefix, a) && (!widest.IsValid() || own.Prefix.Bits() < widest.Bits()) {
			widest = own.Prefix.Masked()
		}
	}
	return widest
}
