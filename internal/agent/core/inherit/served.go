package inherit

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// A real server behind a load balancer has a virtual address on its loopback device, and answers as that address to the
// packets that the balancer forwards. Its configuration file says so with the key speaks_for. Releases before that key
// let such a host speak, but refuse a file that has the key. So a host that is being upgraded cannot have the key yet,
// and one that goes back to an older release cannot keep it. If the settings of the host leave no doubt, it goes on
// serving without the key.

// OnPurpose reports whether an address is on the loopback device on purpose. Whoever puts it there and makes the host
// answer no ARP for it wants a real server and not a second owner. For an IPv6 address on that device Linux never
// answers its neighbours. In any case the fence drops frames that claim the address.
//
//quorate:rule serve-on-purpose
func IsRealServerSetup(a netip.Addr, lo core.Loopback) bool { return a.Is6() || !lo.RepliesToARP }

// led returns the addresses on the loopback device to which routers lead. Nothing tells them apart from those of an owner: whoever has
// a route to this host is answered. So this host is no real server for them, and nobody has put them there on purpose.
//
//quorate:rule led-by-routes
func routedOnLoopback(doc fsm.Document, lo core.Loopback) (out []netip.Addr) {
	if len(lo.Addrs) == 0 {
		return nil
	}
	for _, g := range doc.Groups {
		for _, a := range g.Addrs() {
			if g.Routed() && slices.Contains(lo.Addrs, a) {
				out = append(out, a)
			}
		}
	}
	return out
}

// lookForServed notes for which guarded addresses this host is a real server, and reports whether they have changed.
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
		b.Log(core.Info, "this host serves as addresses that stand on its loopback device, as a real server behind a load balancer, "+
			"also without owning them. Write speaks_for with these groups into its file once it will not go back to a version that refuses the key",
			"groups", groups, "addresses", addrs)
	}
	return changed
}

// Serves returns the groups as whose addresses this host speaks without owning them, although its file does not say so.
func (b *Blocklist) RealServerGroups() (groups []string) {
	for _, def := range b.State.Document.Groups {
		if slices.ContainsFunc(def.Addrs(), func(a netip.Addr) bool { return slices.Contains(b.realServerAddrs, a) }) {
			groups = append(groups, def.Name)
		}
	}
	return groups
}

// mute returns a sentence for each address on the loopback device that does not serve, or does not serve well. It says
// which setting to change.
func (b *Blocklist) loopbackProblems() (out []string) {
	for _, def := range b.State.Document.Groups {
		for _, a := range def.Addrs() {
			switch _, taken := b.manual[a]; {
			case taken: // takenText says what to do
			case !b.blocked[a] || !slices.Contains(b.loopback.Addrs, a):
			case !slices.Contains(b.realServerAddrs, a):
				out = append(out, fmt.Sprintf("%s of group %s stands on the loopback device of this host, which answers ARP for it whoever owns the group. "+
					"So this host is kept from speaking as it. If it is a real server behind a load balancer, set sysctl net.ipv4.conf.all.arp_ignore=1 and "+
					"net.ipv4.conf.all.arp_announce=2, else remove the address: ip address del %s dev lo", a, def.Name, netip.PrefixFrom(a, a.BitLen())))
			case a.Is4() && b.loopback.UsedAsARPSender:
				out = append(out, fmt.Sprintf("%s of group %s stands on the loopback device of this host, which asks its neighbours by ARP in the name of that address. "+
					"They would take this host for the owner, so the fence drops the questions, and clients may get no answer. "+
					"Set sysctl net.ipv4.conf.all.arp_announce=2", a, def.Name))
			}
		}
	}
	return out
}
