package inherit

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// A real server behind a load balancer has a VIP on its loopback interface, and replies from that
// VIP to the packets that the balancer forwards. Its configuration file can declare this with
// speaks_for. A host that is unambiguously set up as a real server needs no such setting; see
// docs/addresses.md.

// IsRealServerSetup reports whether a VIP on the loopback interface is a deliberate real server
// setup. An operator who adds the VIP there and disables ARP replies for it wants a real server,
// not a second owner. Linux never replies to neighbour solicitations for an IPv6 address on that
// interface. In either case the fence drops frames that claim the VIP.
//
//quorate:rule real-server-only-if-deliberate
func IsRealServerSetup(a netip.Addr, lo core.Loopback) bool { return a.Is6() || !lo.RepliesToARP }

// routedOnLoopback returns the VIPs of BGP-announced groups that other software has added to the
// loopback interface. Such an address behaves exactly as on the group's owner: the host replies to
// any client that has a route to it. It is therefore never accepted as the setup of a load balancer
// backend.
//
//quorate:rule no-real-server-for-routed-vip
func routedOnLoopback(doc fsm.Document, lo core.Loopback) (out []netip.Addr) {
	if len(lo.Addrs) == 0 {
		return nil
	}
	for _, g := range doc.Groups {
		for _, a := range g.Addrs() {
			if g.UsesBGP() && slices.Contains(lo.Addrs, a) {
				out = append(out, a)
			}
		}
	}
	return out
}

// updateRealServerAddrs recomputes which of the VIPs blocked on this host are set up on its
// loopback interface as for a real server. It reports whether that list has changed.
func (b *Blocklist) updateRealServerAddrs() (changed bool) {
	var addrs []netip.Addr
	for _, a := range b.loopback.Addrs {
		if _, taken := b.manual[a]; b.blocked[a] && !taken && IsRealServerSetup(a, b.loopback) {
			addrs = append(addrs, a)
		}
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	addrs = slices.Compact(addrs)
	changed = !slices.Equal(addrs, b.realServerAddrs)
	b.realServerAddrs = addrs
	if groups := b.RealServerGroups(); changed && len(groups) > 0 {
		b.shared.Log(core.Info, "this host serves VIPs from its loopback interface without owning them, as a real "+
			"server behind a load balancer. Add these groups to speaks_for in its configuration file",
			"groups", groups, "addresses", addrs)
	}
	return changed
}

// RealServerGroups returns the groups for which this host is set up as a real server, but which are
// missing from speaks_for.
func (b *Blocklist) RealServerGroups() (groups []string) {
	for _, def := range b.shared.State.Document.Groups {
		if slices.ContainsFunc(def.Addrs(), func(a netip.Addr) bool { return slices.Contains(b.realServerAddrs, a) }) {
			groups = append(groups, def.Name)
		}
	}
	return groups
}

// loopbackProblems returns a message for each VIP on the loopback interface that is blocked or
// misconfigured, naming the setting to change.
func (b *Blocklist) loopbackProblems() (out []string) {
	for _, def := range b.shared.State.Document.Groups {
		for _, a := range def.Addrs() {
			switch _, taken := b.manual[a]; {
			case taken: // reported by manualVIPMessage
			case !b.blocked[a] || !slices.Contains(b.loopback.Addrs, a):
			case !slices.Contains(b.realServerAddrs, a):
				out = append(out, fmt.Sprintf("%s of group %s is configured on this host's loopback interface, and "+
					"the host would answer ARP for it regardless of the owner, so the fence blocks it. If this is a real "+
					"server behind a load balancer, set sysctl net.ipv4.conf.all.arp_ignore=1 and "+
					"net.ipv4.conf.all.arp_announce=2. Otherwise run: ip address del %s dev lo", a, def.Name,
					netip.PrefixFrom(a, a.BitLen())))
			case a.Is4() && b.loopback.UsedAsARPSender:
				out = append(out, fmt.Sprintf("%s of group %s is configured on this host's loopback interface, and "+
					"the host uses it as the sender of ARP requests. Neighbours would mistake this host for the owner, "+
					"so the fence drops those requests, and clients may get no reply. "+
					"Set sysctl net.ipv4.conf.all.arp_announce=2", a, def.Name))
			}
		}
	}
	return out
}
