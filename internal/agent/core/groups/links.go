package groups

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// A linkResolution records on which interfaces of this host a group's addresses belong.
type linkResolution struct {
	*groupEnv

	addrs []vipctl.Address // the addresses with their interfaces, from the last lookup
	known bool             // the lookup was for the current configuration and found all interfaces
	// pending is true while the lookup for a changed configuration is outstanding. During that time
	// the lack of an interface does not make this host ineligible.
	pending bool
	gen     uint64 // ID of the latest core.ResolveLinks request
	// minGen is the ID of the oldest request whose result is still of use. It is zero until the first
	// request for the group's current addresses.
	minGen uint64
	// Why the interface lookup failed, even if the VIP stayed on its current interface.
	err string
	// advertLink is the kernel's name for vrrp.interface. It is empty if the group lacks that key, and
	// until the configured name has been looked up.
	advertLink string
}

// accepts reports whether the result of a lookup should be used. The result of the latest request
// always is. While the interfaces are unknown, so is an earlier request's success for the same
// addresses: link notifications repeat the lookup, and must not delay it beyond the moment at which a
// restarted daemon decides whether to adopt the group.
func (r *linkResolution) accepts(ev core.LinksResolved) bool {
	return ev.Gen == r.gen || !r.known && ev.Err == nil && ev.Gen >= r.minGen
}

// request requests a lookup of the interfaces on which the group's addresses belong.
func (r *linkResolution) request() {
	r.gen = r.shared.NextGen()
	if r.minGen == 0 {
		r.minGen = r.gen
	}
	req := core.ResolveLinks{Group: *r.def, Gen: r.gen, IsServed: r.known && r.lifecycle.phase == active}
	// Tell the lookup which interfaces the addresses are on now. Do so also if the configuration
	// has changed and its lookup is pending, as long as this node still serves the remaining
	// addresses.
	if r.known || r.lifecycle.isOpen() {
		req.Current = r.addrs
	}
	r.shared.Emit(req)
}

// onFailed records that the lookup has not found all interfaces.
func (r *linkResolution) onFailed(ev core.LinksResolved) {
	// A witness needs no interface.
	if r.shared.Self.Role != fsm.Witness && (r.known || r.err == "") {
		r.LogForGroup(core.Warn, "no interface for the group on this host", "error", ev.Err)
	}
	r.minGen = ev.Gen
	r.known = false
	r.pending = false
	r.err = ev.Err.Error()
}

// onFound records the interfaces that the lookup has found.
func (r *linkResolution) onFound(ev core.LinksResolved) {
	r.minGen = ev.Gen
	r.addrs = ev.Addrs
	r.advertLink = ev.AdvertLink
	r.known = true
	r.pending = false
	r.err = ""
	if ev.KeptErr != nil {
		r.err = ev.KeptErr.Error()
	}
}

// retain forgets all addresses except those that stay installed during a change of the configuration.
func (r *linkResolution) retain(stay []vipctl.Address) { r.addrs = stay }

// invalidate is called when the group's addresses or interfaces have changed in the configuration.
func (r *linkResolution) invalidate() {
	r.pending = r.pending || r.known
	r.known = false
	r.minGen = 0
}

// beforeRedefinition must be called before def replaces the group's definition.
func (r *linkResolution) beforeRedefinition(def *fsm.Group) {
	if def.VRRP.Interface != r.def.VRRP.Interface {
		r.advertLink = ""
	}
}

// vrrpSettings returns the group's VRRP settings, with the kernel's name for their interface.
func (r *linkResolution) vrrpSettings() fsm.VRRP {
	v := r.def.VRRP
	v.Interface = cmp.Or(r.advertLink, v.Interface)
	return v
}

// usesLink reports whether the group's addresses or adverts resolve to the interface, are configured
// for it, or the group tracks it. The configured name may differ from the kernel's name.
func (r *linkResolution) usesLink(link string) bool {
	return slices.ContainsFunc(r.addrs, func(p vipctl.Address) bool { return p.Link == link }) ||
		r.advertLink == link || r.configuresLink(link) ||
		slices.ContainsFunc(r.def.TrackInterfaces, func(t fsm.TrackedInterface) bool { return t.Interface == link })
}

// hasVIPOn reports whether one of the group's addresses belongs on the interface.
func (r *linkResolution) hasVIPOn(link string) bool {
	return slices.ContainsFunc(r.addrs, func(p vipctl.Address) bool { return p.Link == link }) ||
		slices.ContainsFunc(r.def.Addresses, func(p netip.Prefix) bool { return r.def.InterfaceOf(p.Addr()) == link })
}

// configuresLink reports whether the cluster configuration names the interface for one of the
// group's addresses, or for its adverts.
func (r *linkResolution) configuresLink(link string) bool {
	return r.def.VRRP.Interface == link || slices.ContainsFunc(r.def.Addresses, func(p netip.Prefix) bool {
		return r.def.InterfaceOf(p.Addr()) == link
	})
}

// firstDownLink returns the name of the first of the group's interfaces that is down, or "" if all
// are up.
func (r *linkResolution) firstDownLink() string {
	for _, p := range r.addrs {
		if down, _ := r.groups.ports.IsDown(p.Link); down {
			return p.Link
		}
	}
	// An owner that can neither send nor receive adverts would serve beside an external router.
	if r.isAdvertLinkDown() {
		return r.vrrpSettings().Interface
	}
	return ""
}

// isAdvertLinkDown reports whether the group has a vrrp.interface that is down or was deleted.
func (r *linkResolution) isAdvertLinkDown() bool {
	down, _ := r.groups.ports.IsDown(cmp.Or(r.advertLink, r.def.VRRP.Interface))
	return down
}
