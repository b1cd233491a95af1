package kernel

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/subnets"
	"github.com/quorate/quorate/vipctl"
)

// A View has what was on the host at one look. It has all addresses, and those routes and rules that have our mark,
// which are looked for when somebody first asks for them. One look serves all groups. Only one goroutine may use a View
// at a time, and not for longer than a second or so.
type View struct {
	k                *Kernel
	addresses        []address
	hasMarks         bool                    // the kernel says who has put an address there
	byAddr           map[netip.Addr][]int    // in addresses
	otherDaemonAddrs map[netip.Addr]bool     // addresses of other daemons; nil if nobody has asked for them yet
	otherLinks       map[vipctl.Place]bool   // see ofOtherLink; nil if nobody has asked yet
	linkLocal        map[netip.Addr][]string // see ofOtherLink; nil if nobody has asked for them yet
	foundOnOtherLink bool                    // see OnOtherLinks
	linkStates       map[string]*linkState   // by name, the devices for which somebody has asked
	routes           []route
	rules            []rule
	routesLoaded     bool // routes and rules have been looked for
	links            map[int]LinkInfo
	hostAddrCache    []address // see own
}

// Look takes one look at the host's addresses.
func (k *Kernel) Look() (*View, error) {
	all, err := k.addresses()
	if err != nil {
		return nil, err
	}
	return &View{k: k, addresses: all, hasMarks: k.supportsMarks(all)}, nil
}

// of returns the entries of an address on all devices, with any prefix length.
func (v *View) positions(addr netip.Addr) []int {
	if v.byAddr == nil {
		v.byAddr = make(map[netip.Addr][]int, len(v.addresses))
		for i, a := range v.addresses {
			v.byAddr[a.addr()] = append(v.byAddr[a.addr()], i)
		}
	}
	return v.byAddr[addr]
}

// on returns the entries of an address on one device, with any prefix length.
func (v *View) entriesOn(index int, addr netip.Addr) (entries []address) {
	for _, i := range v.positions(addr) {
		if v.addresses[i].index == index {
			entries = append(entries, v.addresses[i])
		}
	}
	return entries
}

// findRoutes looks for our routes and rules, once for each View.
func (v *View) loadRoutesAndRules() (err error) {
	if v.routesLoaded {
		return nil
	}
	if v.routes, err = v.k.routes(); err != nil {
		return err
	}
	if v.rules, err = v.k.rules(); err != nil {
		return err
	}
	v.routesLoaded = true
	return nil
}

// A device has addresses of ours, or will have some.
type linkState struct {
	LinkInfo
	// networks has the addresses that show whether the host already has a route for a network. These are the addresses
	// of the device and, for the device of a virtual MAC address, also those of the device below. Link-local ones of
	// the device below are left out, because their route counts for one device only.
	networks       []address
	masterNetworks []address             // the same for the bridge to which the device belongs: frames that go past the bridge get no answer
	ipv4Networks   map[netip.Prefix]bool // the networks in which the device has an address, whoever has put it there
	misordered     map[netip.Addr]bool   // our addresses that have to come after the host's own
}

// device looks up a device, once for each View. The caller must hold k.addrs.
func (v *View) lookupLink(name string) (*linkState, error) {
	if d := v.linkStates[name]; d != nil {
		return d, nil
	}
	l, err := v.k.Link(name)
	if err != nil {
		return nil, err
	}
	d := &linkState{LinkInfo: l, ipv4Networks: map[netip.Prefix]bool{}, misordered: v.findMisordered(l.Index)}
	for _, a := range v.addresses {
		if a.index == l.Index && a.addr().Is4() {
			d.ipv4Networks[a.prefix.Masked()] = true
		}
		below := l.VirtualOn != 0 && a.index == l.VirtualOn && !a.addr().IsLinkLocalUnicast()
		if (a.index == l.Index || below) && !v.isVIP(a) {
			d.networks = append(d.networks, a)
		}
		if l.Master != 0 && a.index == l.Master && !a.addr().IsLinkLocalUnicast() && !v.isVIP(a) {
			d.masterNetworks = append(d.masterNetworks, a)
		}
	}
	if v.linkStates == nil {
		v.linkStates = map[string]*linkState{}
	}
	v.linkStates[name] = d
	return d, nil
}

// routeless reports whether the address must come without a route for its network. That is so if the configuration says
// so, if the address is a network of its own, or if the host already has a route.
func (v *View) needsNoPrefixRoute(a vipctl.Address, d *linkState) bool {
	return a.Spec.NoPrefixRoute || a.Prefix.IsSingleIP() || anyNetworkContains(d.networks, a) || anyNetworkContains(d.masterNetworks, a)
}

// within reports whether one of the networks contains the address.
func anyNetworkContains(networks []address, a vipctl.Address) bool {
	return slices.ContainsFunc(networks, func(n address) bool { return subnets.Covers(n.prefix, a.Prefix.Addr()) })
}

// asWanted reports whether the address has the settings on the device that it should have. The scope of an IPv6 address
// follows from the address itself.
//
// An address that came with a route keeps it when the host gets another route. The exceptions are an address that is
// ahead of the host's own one, and a host's address that is on the bridge. An address without a route is not as it
// should be if the host has lost its own address there, and the route with it.
func (v *View) matchesSpec(have address, a vipctl.Address, d *linkState) bool {
	if have.prefix != a.Prefix || d.misordered[a.Prefix.Addr()] || a.Prefix.Addr().Is4() &&
		(have.scope != kernelScope(a.Spec.Scope) || a.Spec.Label != "" && have.label != a.Spec.Label) {
		return false
	}
	if have.flags&unix.IFA_F_NOPREFIXROUTE == 0 {
		return !a.Spec.NoPrefixRoute && (a.Prefix.IsSingleIP() || !anyNetworkContains(d.masterNetworks, a))
	}
	return v.needsNoPrefixRoute(a, d)
}

// A Difference has what is missing, or is there with other settings than it should have.
type Difference struct {
	Addresses []vipctl.Address
	Routes    []fsm.Route
	Rules     []fsm.Rule
}

// Empty reports whether everything is as it should be.
func (d Difference) Empty() bool {
	return len(d.Addresses) == 0 && len(d.Routes) == 0 && len(d.Rules) == 0
}

// Audit compares the host with what should be there. The result can be passed to AddAddresses, PutRoutes and PutRules
// as it is. A device that does not exist lacks everything. Audit ignores lifetimes, because the caller renews them.
func (v *View) Audit(addrs []vipctl.Address, routes []fsm.Route, rules []fsm.Rule) (Difference, error) {
	v.k.configMu.Lock()
	defer v.k.configMu.Unlock()
	var d Difference
	for _, a := range addrs {
		ok, err := v.isInstalled(a)
		if err != nil && !errors.Is(err, ErrNoLink) {
			return Difference{}, err
		}
		if !ok {
			d.Addresses = append(d.Addresses, a)
		}
	}
	if len(routes) == 0 && len(rules) == 0 {
		return d, nil
	}
	if err := v.loadRoutesAndRules(); err != nil {
		return Difference{}, err
	}
	for _, r := range routes {
		if !v.hasRoute(r, addrs) {
			d.Routes = append(d.Routes, r)
		}
	}
	for _, r := range rules {
		if len(v.missingRules(r)) > 0 {
			d.Rules = append(d.Rules, r)
		}
	}
	return d, nil
}

// stands reports whether the address is there as it should be, and is not there a second time with other settings.
func (v *View) isInstalled(a vipctl.Address) (bool, error) {
	d, err := v.lookupLink(a.Link)
	if err != nil {
		return false, err
	}
	entries := v.entriesOn(d.Index, a.Prefix.Addr())
	return len(entries) == 1 && v.isOurs(entries[0]) && v.matchesSpec(entries[0], a, d), nil
}

// index returns the number of a device. The error wraps ErrNoLink if there is no such device.
func (k *Kernel) linkIndex(link string) (int, error) {
	index, err := k.conn.Index(link)
	switch {
	case errors.Is(err, unix.ENODEV):
		return 0, fmt.Errorf("device %q: %w", link, ErrNoLink)
	case err != nil:
		return 0, fmt.Errorf("look up device %s: %w", link, err)
	}
	return index, nil
}
