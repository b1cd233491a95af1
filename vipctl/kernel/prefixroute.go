package kernel

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// Linux does not tie an IPv6 prefix route to the address that caused it. Adding or renewing an
// address sets the expiry of an existing route to its prefix, and deleting the address can delete
// that route, even if the route came from a router advertisement or an operator. IPv6 VIPs are
// therefore always added with IFA_F_NOPREFIXROUTE, and this file maintains a separate route to
// their prefix. The route has the lifetime that was requested for the VIP, even if the VIP is
// permanent, so it disappears by itself when no VIP renews it.
//
// IPv4 needs none of this, because each prefix route names its address as the source.

// prefixRouteMetric is the metric of the route to an IPv6 VIP's prefix. The kernel's own prefix
// routes have 256, so they stay separate from this route and take precedence over it.
const prefixRouteMetric = kernelPrefixMetric + 1

const kernelPrefixMetric = 256 // IP6_RT_PRIO_ADDRCONF in include/uapi/linux/ipv6_route.h

// prefixRoute returns the route to the prefix p on the interface with the given index.
func prefixRoute(index int, p netip.Prefix) route {
	return route{key: routeKey{to: p.Masked(), table: unix.RT_TABLE_MAIN, metric: prefixRouteMetric}, device: index}
}

// isPrefixRoute reports whether r is the route to an IPv6 VIP's prefix, and not a group's route.
func (r route) isPrefixRoute() bool {
	return r.key.to.Addr().Is6() && r == prefixRoute(r.device, r.key.to)
}

// avoidPrefixMetrics returns the key under which to install a group's route that has no next hop.
// IPv6 allows only one such route for each key and interface. If the group's route took the metric
// of a prefix route, it would fail, or keep that route from being added and leave the host without
// one after the release. It therefore gets the adjacent metric.
func avoidPrefixMetrics(key routeKey) routeKey {
	if !key.to.Addr().Is6() || key.to.Bits() == 0 || key.table != unix.RT_TABLE_MAIN {
		return key
	}
	switch key.metric {
	case kernelPrefixMetric:
		key.metric--
	case prefixRouteMetric:
		key.metric++
	}
	return key
}

// mayJoinPrefixRoute reports whether all routes with the key of r are prefix routes. The kernel can
// keep r alongside those, and deleting r by its protocol leaves them. IPv4 prefers r, and IPv6 the
// older route.
func (s *Snapshot) mayJoinPrefixRoute(r route) (bool, error) {
	isLocalSubnet := slices.ContainsFunc(s.addresses, func(a address) bool { return a.prefix.Masked() == r.key.to })
	if !isLocalSubnet || r.key.table != unix.RT_TABLE_MAIN {
		return false, nil
	}
	existing, err := s.k.routesWithKey(r.key)
	hasObstacle := slices.ContainsFunc(existing, func(have anyRoute) bool {
		if have.protocol == Protocol {
			return !have.isPrefixRoute()
		}
		return !s.isHostPrefixRoute(have.route)
	})
	return err == nil && !hasObstacle, err
}

// isHostPrefixRoute reports whether r, a route in the main table, leads directly to the subnet of
// an address on its interface. Its protocol is ignored, because DHCP clients add such routes in
// the kernel's place. hostChecker.isPrefixRoute in internal/config must agree with this function.
func (s *Snapshot) isHostPrefixRoute(r route) bool {
	if r.via.IsValid() || r.key.to.Addr().Is6() && r.key.metric != kernelPrefixMetric {
		return false
	}
	return slices.ContainsFunc(s.addresses, func(a address) bool {
		return a.index == r.device && a.prefix.Masked() == r.key.to
	})
}

// needsIPv6PrefixRoute reports whether a is an IPv6 VIP that must provide the route to its prefix.
// An interface that is down cannot have routes.
func (s *Snapshot) needsIPv6PrefixRoute(a vipctl.Address, d *linkState) bool {
	return a.Prefix.Addr().Is6() && d.Up && !s.needsNoPrefixRoute(a, d)
}

// lacksPrefixRoute reports whether a needs a route to its IPv6 prefix that does not exist.
func (s *Snapshot) lacksPrefixRoute(a vipctl.Address, d *linkState) (bool, error) {
	if !s.needsIPv6PrefixRoute(a, d) {
		return false, nil
	}
	exists, err := s.hasRoute(prefixRoute(d.Index, a.Prefix))
	return !exists, err
}

// renewPrefixRoutes adds the routes that the IPv6 VIPs among addrs need, or renews their lifetime.
// The interfaces of addrs must have been looked up in s. The caller must hold k.configMu.
func (k *Kernel) renewPrefixRoutes(s *Snapshot, addrs []vipctl.Address, lifetime time.Duration) error {
	var b rtnetlink.Batch
	var requested []vipctl.Address
	seen := map[route]bool{}
	for _, a := range addrs {
		d := s.linkStates[a.Link]
		r := prefixRoute(d.Index, a.Prefix)
		if seen[r] || !s.needsIPv6PrefixRoute(a, d) {
			continue
		}
		seen[r] = true
		requested = append(requested, a)
		// NLM_F_REPLACE would replace the route to the same prefix on another interface. Without
		// it, the kernel updates the expiry of an identical route and returns EEXIST.
		r.appendRequest(&b, unix.RTM_NEWROUTE, unix.NLM_F_CREATE)
		b.Attr32(unix.RTA_EXPIRES, uint32(lifetimeSeconds(lifetime)))
	}
	for i, err := range k.conn.Run(&b, false) {
		if err != nil && !errors.Is(err, unix.EEXIST) && !errors.Is(err, unix.ENETDOWN) {
			return fmt.Errorf("add the route to the subnet of %s: %w", requested[i], err)
		}
	}
	for r := range seen {
		k.tableOf(r.key).remember(r)
	}
	return nil
}

// findWithdrawnPrefixRoutes returns the existing IPv6 VIPs among addrs that may have provided a
// route so far, but now have NoPrefixRoute set. The caller must hold k.configMu.
func (k *Kernel) findWithdrawnPrefixRoutes(s *Snapshot, addrs []vipctl.Address) (withdrawn []address) {
	for _, a := range addrs {
		index := s.linkStates[a.Link].Index
		addr := a.Prefix.Addr()
		if addr.Is6() && a.Spec.NoPrefixRoute && !k.added[identityKey(index, addr)].noPrefixRoute {
			withdrawn = append(withdrawn, s.entriesOn(index, addr)...)
		}
	}
	return withdrawn
}

// deletePrefixRoutes deletes the routes to the IPv6 prefixes that no VIP provides once the given
// addresses are removed from s. It ignores errors: most prefixes have no such route, and a route
// that stays expires soon. The caller must hold k.configMu.
func (k *Kernel) deletePrefixRoutes(s *Snapshot, removed []address) {
	isRemoved := map[addrKey]bool{}
	unused := map[route]bool{}
	for _, a := range removed {
		if a.addr().Is6() && !a.prefix.IsSingleIP() {
			isRemoved[a.key()] = true
			unused[prefixRoute(a.index, a.prefix)] = true
		}
	}
	if len(unused) == 0 {
		return
	}
	for _, a := range s.addresses {
		if !isRemoved[a.key()] && s.isMarked(a) && !k.added[identityKey(a.index, a.addr())].noPrefixRoute {
			delete(unused, prefixRoute(a.index, a.prefix))
		}
	}
	var b rtnetlink.Batch
	for r := range unused {
		r.appendRequest(&b, unix.RTM_DELROUTE, 0)
		k.tableOf(r.key).forget(r)
	}
	k.conn.Run(&b, false)
}
