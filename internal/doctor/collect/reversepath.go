package collect

import (
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/slicesx"
)

// Packets for a VIP with a virtual MAC address arrive on a macvlan, whereas the route to their sender usually
// leads through its parent. The daemon relaxes the sysctl rp_filter for that, but cannot relax a firewall rule.

// reversePathFilters names the nftables chains that filter by strict reverse path, for each address family.
type reversePathFilters struct{ ipv4, ipv6 string }

// findReversePathFilters reads the chains through which all incoming packets pass. It skips whatever it cannot
// read.
func findReversePathFilters() (found reversePathFilters) {
	c := &nftables.Conn{}
	chains, _ := c.ListChains()
	for _, ch := range chains {
		isIP := slices.Contains(ipFamilies, ch.Table.Family)
		if !isIP || ch.Hooknum == nil || *ch.Hooknum != unix.NF_INET_PRE_ROUTING && *ch.Hooknum != unix.NF_INET_LOCAL_IN {
			continue
		}
		rules, _ := c.GetRules(ch.Table, ch)
		for _, r := range rules {
			if slices.ContainsFunc(r.Exprs, selectsInterfaceOrAddress) {
				break // this rule may exempt the VIPs from the later ones
			}
			family := filteredFamily(ch.Table.Family, r)
			if family == nftables.TableFamilyIPv4 || family == nftables.TableFamilyINet {
				found.ipv4 = describeChain(ch)
			}
			if family == nftables.TableFamilyIPv6 || family == nftables.TableFamilyINet {
				found.ipv6 = describeChain(ch)
			}
		}
	}
	return found
}

var ipFamilies = []nftables.TableFamily{nftables.TableFamilyIPv4, nftables.TableFamilyIPv6, nftables.TableFamilyINet}

func selectsInterfaceOrAddress(e expr.Any) bool {
	switch e := e.(type) {
	case *expr.Meta:
		return slices.Contains([]expr.MetaKey{expr.MetaKeyIIF, expr.MetaKeyIIFNAME, expr.MetaKeyIIFGROUP}, e.Key)
	case *expr.Payload:
		return e.Base != expr.PayloadBaseTransportHeader && e.Len >= 4
	}
	return false
}

// filteredFamily returns the packets to which a rule such as `fib saddr . iif oif missing drop` applies, given
// the family of its table. It returns TableFamilyUnspecified for any other rule.
func filteredFamily(family nftables.TableFamily, r *nftables.Rule) nftables.TableFamily {
	var loaded expr.Any // the last expression that has filled a register
	var lacksRoute, drops bool
	for _, e := range r.Exprs {
		switch e := e.(type) {
		case *expr.Cmp:
			meta, _ := loaded.(*expr.Meta)
			fib, _ := loaded.(*expr.Fib)
			switch {
			case e.Op != expr.CmpOpEq || len(e.Data) == 0:
				return nftables.TableFamilyUnspecified
			case meta != nil && meta.Key == expr.MetaKeyNFPROTO:
				family = nftables.TableFamily(e.Data[0])
			case fib != nil && fib.FlagSADDR && fib.FlagIIF && fib.ResultOIF && slices.Max(e.Data) == 0:
				lacksRoute = true
			default:
				return nftables.TableFamilyUnspecified
			}
		case *expr.Verdict:
			drops = e.Kind == expr.VerdictDrop
		case *expr.Lookup, *expr.Range:
			return nftables.TableFamilyUnspecified
		}
		loaded = e
	}
	if !lacksRoute || !drops {
		return nftables.TableFamilyUnspecified
	}
	return family
}

// firewalledVIPs returns the VIPs on l for which a reverse path filter drops the packets of clients in the same
// subnet, and the chain of the last one.
func (h *hostView) firewalledVIPs(u InterfaceUse, l netlink.Link) (vips []string, chain string) {
	if len(u.WithVMAC) == 0 {
		return nil, ""
	}
	filters := h.reversePathFilters()
	for _, vip := range u.WithVMAC {
		filter := filters.ipv6
		if vip.Is4() {
			filter = filters.ipv4
		}
		ownsReturnPath := !h.local[vip] && slices.Contains(u.WithRoutes, vip)
		if filter != "" && !vip.IsLinkLocalUnicast() && !ownsReturnPath && h.repliesThrough(l, vip) {
			vips = append(vips, vip.String())
			chain = filter
		}
	}
	return vips, chain
}

// ipv6PrefixMetric is the metric of the kernel's routes to the subnets of IPv6 addresses. For IPv4 it is zero.
const ipv6PrefixMetric = 256

// repliesThrough reports whether the route to the neighbours of vip leads through l while this host holds vip.
// The VIP brings its own route, which overrides one with a higher metric than the kernel's.
func (h *hostView) repliesThrough(l netlink.Link, vip netip.Addr) bool {
	subnet, found := slicesx.Find(h.subnetsOn(l), func(p netip.Prefix) bool { return p.Contains(vip) })
	if !found {
		return false
	}
	neighbor := subnet.Masked().Addr().Next()
	for h.local[neighbor] {
		neighbor = neighbor.Next()
	}
	routes, err := netlink.RouteGetWithOptions(neighbor.AsSlice(), &netlink.RouteGetOptions{FIBMatch: true})
	if err != nil || len(routes) == 0 || routes[0].LinkIndex != l.Attrs().Index {
		return false
	}
	return h.local[vip] || routes[0].Priority == 0 || vip.Is6() && routes[0].Priority <= ipv6PrefixMetric
}
