package kernel

import (
	"errors"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A NextHop is a gateway and the name of the interface that should lead to it.
type NextHop struct {
	Addr      netip.Addr
	Interface string
}

// FindHostRoutes returns the host's own routes that have the destination and table of one of routes
// and the same or a lower metric, and its direct routes to nextHops. The routes of quorate and
// keepalived are not the host's own. FindHostRoutes needs no privileges.
//
// Route lookups answer most of these questions. For the others, FindHostRoutes streams the tables
// concerned. If that takes longer than timeout, it returns the routes found so far and an error that
// wraps rtnetlink.ErrTooSlow. In a large main table, it can miss a route to a destination that the
// host cannot reach, such as a throw route.
func (k *Kernel) FindHostRoutes(routes []fsm.Route, nextHops []NextHop, timeout time.Duration) ([]fsm.Route, error) {
	s := &routeSearch{
		k:          k,
		maxMetrics: map[destination]uint32{},
		nextHops:   map[int][]netip.Addr{},
		tables:     map[tableID]bool{},
		peekTables: map[tableID]bool{},
	}
	for _, r := range routes {
		s.lookUpKey(configuredKey(r))
	}
	for hop := range slicesx.Set(nextHops) { // many routes can share a gateway
		s.lookUpNextHop(hop)
	}
	for id := range s.peekTables {
		_ = k.peekRoutes(id.dumpRequest(0), s.addIfWanted) // a large table gives ErrTooSlow
	}
	deadline := time.Now().Add(timeout)
	var errs []error
	for id := range s.tables {
		errs = append(errs, k.scanRoutes(id.dumpRequest(0), deadline, s.addIfWanted))
	}
	return s.found, joinErrors(errs)
}

// A destination is a routeKey without the metric. The routes to one destination compete.
type destination struct {
	to    netip.Prefix
	table uint32
}

func (key routeKey) destination() destination { return destination{key.to, key.table} }

// A routeSearch is the state of one call to FindHostRoutes.
type routeSearch struct {
	k     *Kernel
	found []fsm.Route
	// The highest metric that is wanted for each destination.
	maxMetrics map[destination]uint32
	// What the lookups could not answer, and the tables to dump for it.
	nextHops map[int][]netip.Addr // by interface index
	tables   map[tableID]bool
	// The tables for which a lookup has given the likely answer. If such a table is small,
	// peekRoutes shows the routes that a lookup cannot return.
	peekTables map[tableID]bool
}

// lookUpKey looks for routes with the given key, or with a lower metric.
func (s *routeSearch) lookUpKey(key routeKey) {
	s.maxMetrics[key.destination()] = max(s.maxMetrics[key.destination()], key.metric)
	match, err := s.k.lookUpPrefix(key.to, 0)
	if err == nil {
		s.addIfWanted(match)
	}
	switch {
	case errors.Is(err, unix.ENETUNREACH) && key.table == unix.RT_TABLE_MAIN:
		// A throw route or an unreachable rule gives this error too. But so does every router
		// without a default route, whose table must not be read in full.
		s.peekTables[key.tableID()] = true
	case err == nil && key.takesPrecedenceOver(match.key): // the lookup would have found the route
	case err == nil && match.key == key: // other routes with the key may follow
		s.peekTables[key.tableID()] = true
	default:
		s.tables[key.tableID()] = true
	}
}

// takesPrecedenceOver reports whether the kernel prefers key to other, if both match an address.
func (key routeKey) takesPrecedenceOver(other routeKey) bool {
	if key.table != other.table {
		return false
	}
	return key.to.Bits() > other.to.Bits() || key.to == other.to && key.metric < other.metric
}

// lookUpNextHop looks for a direct route to hop, in any table.
func (s *routeSearch) lookUpNextHop(hop NextHop) {
	link, err := s.k.Link(hop.Interface)
	if err != nil {
		return // a missing interface has no routes
	}
	match, err := s.k.lookUpRoute(hop.Addr, link.Index)
	if err == nil && match.isDirect && match.device == link.Index && match.belongsToHost() {
		s.add(match)
		return
	}
	s.nextHops[link.Index] = append(s.nextHops[link.Index], hop.Addr)
	s.tables[tableID{family: addrFamily(hop.Addr)}] = true
}

func (s *routeSearch) addIfWanted(r anyRoute) {
	leadsToNextHop := r.isDirect && slices.ContainsFunc(s.nextHops[r.device], r.key.to.Contains)
	maxMetric, isWanted := s.maxMetrics[r.key.destination()]
	if leadsToNextHop || isWanted && r.key.metric <= maxMetric {
		s.add(r)
	}
}

func (s *routeSearch) add(r anyRoute) {
	if !r.belongsToHost() {
		return
	}
	link, _ := s.k.LinkName(r.device) // some routes, such as blackholes, have no interface
	found := fsm.Route{To: r.key.to, Via: r.via, Interface: link, Table: r.key.table, Metric: r.key.metric}
	if !slices.Contains(s.found, found) {
		s.found = append(s.found, found)
	}
}

func (r anyRoute) belongsToHost() bool {
	return r.key.table != unix.RT_TABLE_LOCAL && !IsFailoverProtocol(r.protocol)
}

// IsFailoverProtocol reports whether a route or rule with this protocol number was installed by
// quorate, or by a keepalived that is being replaced.
func IsFailoverProtocol(protocol uint8) bool {
	return protocol == Protocol || protocol == unix.RTPROT_KEEPALIVED
}
