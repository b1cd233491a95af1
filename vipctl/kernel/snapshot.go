package kernel

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/netipx"
	"github.com/quorate/quorate/vipctl"
)

// A Snapshot holds the host's addresses at one moment, so that one dump can serve all groups.
// Interfaces and routes are looked up on first use. A Snapshot is not safe for concurrent use, and
// should not be used for more than about a second.
type Snapshot struct {
	k                *Kernel
	addresses        []address
	hasMarks         bool                          // the kernel reports IFA_PROTO
	byAddr           map[netip.Addr][]int          // positions in addresses
	otherDaemonAddrs map[netip.Addr]bool           // loaded lazily by isHeldByOtherDaemon
	otherLinks       map[vipctl.InterfaceVLAN]bool // loaded lazily by NonClusterLinks
	linkLocal        map[netip.Addr][]string       // loaded lazily by isOnOtherLink
	foundOnOtherLink bool                          // see SawVIPOnNonClusterLink
	linkStates       map[string]*linkState         // cache of lookupLink, by name
	confirmedRoutes  map[route]bool                // cache of Kernel.confirmRoute
	refreshedTables  tableSet
	reloadedTables   tableSet
	hostAddrCache    []address // cache of hostAddrs
}

// Snapshot returns a snapshot of the host's addresses. It is read-only.
func (k *Kernel) Snapshot() (*Snapshot, error) {
	all, err := k.addresses()
	if err != nil {
		return nil, err
	}
	return k.newSnapshot(all), nil
}

func (k *Kernel) newSnapshot(all []address) *Snapshot {
	return &Snapshot{
		k:               k,
		addresses:       all,
		hasMarks:        k.supportsMarks(all),
		confirmedRoutes: map[route]bool{},
		refreshedTables: tableSet{},
		reloadedTables:  tableSet{},
	}
}

// All yields the interface index and the prefix of each address.
func (s *Snapshot) All(yield func(int, netip.Prefix) bool) {
	for _, a := range s.addresses {
		if !yield(a.index, a.prefix) {
			return
		}
	}
}

// positions returns the positions in s.addresses of all entries for addr, on any interface and with
// any prefix length.
func (s *Snapshot) positions(addr netip.Addr) []int {
	if s.byAddr == nil {
		s.byAddr = make(map[netip.Addr][]int, len(s.addresses))
		for i, a := range s.addresses {
			s.byAddr[a.addr()] = append(s.byAddr[a.addr()], i)
		}
	}
	return s.byAddr[addr]
}

// entriesOn returns the entries for addr on one interface, with any prefix length.
func (s *Snapshot) entriesOn(index int, addr netip.Addr) (entries []address) {
	for _, i := range s.positions(addr) {
		if s.addresses[i].index == index {
			entries = append(entries, s.addresses[i])
		}
	}
	return entries
}

// A linkState describes an interface that has VIPs or is about to get some.
type linkState struct {
	LinkInfo
	// networks holds the host's own addresses on the interface or, for a virtual MAC interface, on
	// its parent. They show to which networks the host already has a route. The parent's link-local
	// addresses are omitted, because their route applies only to the parent.
	networks []address
	// masterNetworks holds the host's own addresses on the bridge that the interface is a port of.
	// Routes to their networks must use the bridge, because frames sent directly through the port
	// get no replies.
	masterNetworks []address
	ipv4Networks   map[netip.Prefix]bool // networks in which the interface has any IPv4 address
	// VIPs to remove and add again, so that the host's own address becomes the primary one of its
	// subnet.
	misordered map[netip.Addr]bool
}

// lookupLink returns the state of the named interface, cached per Snapshot. The caller must hold
// k.configMu.
func (s *Snapshot) lookupLink(name string) (*linkState, error) {
	if d := s.linkStates[name]; d != nil {
		return d, nil
	}
	l, err := s.k.Link(name)
	if err != nil {
		return nil, err
	}
	d := &linkState{LinkInfo: l, ipv4Networks: map[netip.Prefix]bool{}, misordered: s.findMisordered(l.Index)}
	for _, a := range s.addresses {
		if a.index == l.Index && a.addr().Is4() {
			d.ipv4Networks[a.prefix.Masked()] = true
		}
		below := l.VirtualOn != 0 && a.index == l.VirtualOn && !a.addr().IsLinkLocalUnicast()
		// An address that a DHCP client has added to a virtual MAC interface is not the host's own.
		onLink := a.index == l.Index && (l.VirtualOn == 0 || a.addr().IsLinkLocalUnicast())
		if (onLink || below) && !s.isVIP(a) {
			d.networks = append(d.networks, a)
		}
		onMaster := l.Master != 0 && a.index == l.Master && !a.addr().IsLinkLocalUnicast()
		if onMaster && !s.isVIP(a) {
			d.masterNetworks = append(d.masterNetworks, a)
		}
	}
	if s.linkStates == nil {
		s.linkStates = map[string]*linkState{}
	}
	s.linkStates[name] = d
	return d, nil
}

// needsNoPrefixRoute reports whether a must be added without a prefix route: if its Spec sets
// NoPrefixRoute, if it is a single-host prefix, or if the host already has a route to the network.
func (s *Snapshot) needsNoPrefixRoute(a vipctl.Address, d *linkState) bool {
	return a.Spec.NoPrefixRoute || a.Prefix.IsSingleIP() || anyNetworkContains(d.networks, a) ||
		anyNetworkContains(d.masterNetworks, a)
}

// anyNetworkContains reports whether a lies in one of the networks. An entry for a's own IP address
// does not count.
func anyNetworkContains(networks []address, a vipctl.Address) bool {
	return slices.ContainsFunc(networks, func(n address) bool { return netipx.SubnetCovers(n.prefix, a.Prefix.Addr()) })
}

// matchesSpec reports whether have, an existing address, has the settings that a requires, apart
// from those that a renewal corrects. For IPv6 that is only the prefix.
//
// An IPv4 VIP has a prefix route exactly while the host has no address in that network. The route of the
// VIP would otherwise beat one with a metric, as network managers add it, and the host's own connections
// would start from the VIP.
func (s *Snapshot) matchesSpec(have address, a vipctl.Address, d *linkState) bool {
	if have.prefix != a.Prefix || d.misordered[a.Prefix.Addr()] {
		return false
	}
	if a.Prefix.Addr().Is6() {
		return true
	}
	if have.scope != kernelScope(a.Spec.Scope) || have.label != cmp.Or(a.Spec.Label, d.Name) {
		return false
	}
	if have.flags&unix.IFA_F_NOPREFIXROUTE == 0 {
		return !s.needsNoPrefixRoute(a, d) || a.Prefix.IsSingleIP() && !a.Spec.NoPrefixRoute
	}
	return s.needsNoPrefixRoute(a, d)
}

// A MissingResources lists the addresses, routes and rules that are missing or have the wrong
// settings.
type MissingResources struct {
	Addresses []vipctl.Address
	Routes    []fsm.Route
	Rules     []fsm.Rule
}

// Empty reports whether there is no difference.
func (m MissingResources) Empty() bool {
	return len(m.Addresses) == 0 && len(m.Routes) == 0 && len(m.Rules) == 0
}

// FindMissing compares the host with the desired addresses, routes and rules. The result can be
// passed directly to AddAddresses, AddRoutes and AddRules. Everything on a nonexistent interface is
// reported as missing. Lifetimes are ignored, because the caller renews them.
func (s *Snapshot) FindMissing(addrs []vipctl.Address, routes []fsm.Route, rules []fsm.Rule) (MissingResources, error) {
	s.k.configMu.Lock()
	defer s.k.configMu.Unlock()
	var d MissingResources
	for _, a := range addrs {
		ok, err := s.isInstalled(a)
		if err != nil && !errors.Is(err, ErrNoLink) {
			return MissingResources{}, err
		}
		if !ok {
			d.Addresses = append(d.Addresses, a)
		}
	}
	var err error
	if d.Routes, err = s.findMissingRoutes(routes, addrs); err != nil {
		return MissingResources{}, err
	}
	if d.Rules, err = s.k.findMissingRules(rules); err != nil {
		return MissingResources{}, err
	}
	return d, nil
}

// isInstalled reports whether a exists exactly once on its interface, is managed by this daemon,
// and has the right settings and the route to its prefix.
func (s *Snapshot) isInstalled(a vipctl.Address) (bool, error) {
	d, err := s.lookupLink(a.Link)
	if err != nil {
		return false, err
	}
	if !s.hasAddress(a, d) {
		return false, nil
	}
	lacksRoute, err := s.lacksPrefixRoute(a, d)
	return !lacksRoute, err
}

// hasAddress is like isInstalled for the interface d, but ignores the route.
func (s *Snapshot) hasAddress(a vipctl.Address, d *linkState) bool {
	entries := s.entriesOn(d.Index, a.Prefix.Addr())
	return len(entries) == 1 && s.isManaged(entries[0]) && s.matchesSpec(entries[0], a, d)
}

// linkIndex returns the index of the named interface. The error wraps ErrNoLink if the interface
// does not exist.
func (k *Kernel) linkIndex(link string) (int, error) {
	index, err := k.conn.Index(link)
	switch {
	case errors.Is(err, unix.ENODEV):
		return 0, fmt.Errorf("interface %q: %w", link, ErrNoLink)
	case err != nil:
		return 0, fmt.Errorf("look up interface %s: %w", link, err)
	}
	return index, nil
}
