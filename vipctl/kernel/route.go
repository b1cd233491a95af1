package kernel

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/netipx"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// A routeKey identifies a route. The groups have at most one route per key, but the prefix route of
// an address may have the same one.
type routeKey struct {
	to            netip.Prefix
	table, metric uint32
}

// newRouteKey returns the key under which r is installed.
func newRouteKey(r fsm.Route) routeKey {
	if r.Via.IsValid() {
		return configuredKey(r)
	}
	return avoidPrefixMetrics(configuredKey(r))
}

// configuredKey returns the key of r, with the kernel's defaults for an unset table or metric.
func configuredKey(r fsm.Route) routeKey {
	key := routeKey{to: r.To.Masked(), table: cmp.Or(r.Table, unix.RT_TABLE_MAIN), metric: r.Metric}
	if key.metric == 0 && r.To.Addr().Is6() {
		key.metric = ip6DefaultMetric
	}
	return key
}

const ip6DefaultMetric = 1024 // IP6_RT_PRIO_USER in include/uapi/linux/ipv6_route.h

// A route is an existing or desired kernel route.
type route struct {
	key         routeKey
	via, source netip.Addr // zero if unset
	device      int
	onLink      bool
}

func (r route) toFSM(link string) fsm.Route {
	out := fsm.Route{
		To:        r.key.to,
		Via:       r.via,
		Interface: link,
		Source:    r.source,
		Table:     r.key.table,
		Metric:    r.key.metric,
		OnLink:    r.onLink,
	}
	if out.Table == unix.RT_TABLE_MAIN {
		out.Table = 0
	}
	if out.To.Addr().Is6() && out.Metric == ip6DefaultMetric {
		out.Metric = 0
	}
	return out
}

// String describes the route for error messages.
func (r route) String() string { return "route to " + r.toFSM("").String() }

func addrFamily(addr netip.Addr) byte {
	if addr.Is4() {
		return unix.AF_INET
	}
	return unix.AF_INET6
}

// parseRoute is like parseAnyRoute, but ok is false if the route is not marked with Protocol.
func parseRoute(entry []byte) (r route, ok bool) {
	if len(entry) < unix.SizeofRtMsg || entry[5] != Protocol {
		return r, false
	}
	return parseAnyRoute(entry)
}

// parseAnyRoute parses struct rtmsg and its attributes (rtnetlink(7)). For IPv6 routes that the
// kernel has joined, it returns the first. An IPv4 route with several next hops has no device.
func parseAnyRoute(entry []byte) (r route, ok bool) {
	if len(entry) < unix.SizeofRtMsg {
		return r, false
	}
	to := netip.IPv4Unspecified()
	if entry[0] == unix.AF_INET6 {
		to = netip.IPv6Unspecified()
	}
	r.key.table = uint32(entry[4])
	r.onLink = rtnetlink.Uint32(entry[8:])&unix.RTNH_F_ONLINK != 0
	for kind, value := range rtnetlink.Attributes(entry[unix.SizeofRtMsg:]) {
		addr, _ := netip.AddrFromSlice(value)
		switch kind {
		case unix.RTA_DST:
			to = addr
		case unix.RTA_GATEWAY:
			r.via = addr
		case unix.RTA_VIA: // struct rtvia: a 16-bit family, and an address of that family
			r.via, _ = netip.AddrFromSlice(value[min(2, len(value)):])
		case unix.RTA_PREFSRC:
			r.source = addr
		case unix.RTA_OIF:
			r.device = int(rtnetlink.Uint32(value))
		case unix.RTA_PRIORITY:
			r.key.metric = rtnetlink.Uint32(value)
		case unix.RTA_TABLE:
			r.key.table = rtnetlink.Uint32(value)
		}
	}
	r.key.to = netip.PrefixFrom(to, int(entry[1]))
	if joined := parseJoinedRoutes(entry, r.key); len(joined) > 0 {
		joined[0].source = r.source
		r = joined[0]
	}
	return r, r.key.to.IsValid()
}

// parseJoinedRoutes returns a route for each next hop of an IPv6 multipath entry, and nil for any
// other entry. The kernel joins all IPv6 routes that have a gateway and the same key, whichever
// programs added them. The entry has the protocol and source of the first route only. In a dump
// that is the oldest route, and so the managed one, which is never added behind such a route.
func parseJoinedRoutes(entry []byte, key routeKey) (routes []route) {
	if entry[0] != unix.AF_INET6 {
		return nil
	}
	hops := rtnetlink.NestedAttr(entry[unix.SizeofRtMsg:], unix.RTA_MULTIPATH)
	for len(hops) >= unix.SizeofRtNexthop { // struct rtnexthop, followed by its attributes
		size := int(binary.NativeEndian.Uint16(hops))
		if size < unix.SizeofRtNexthop || size > len(hops) {
			break
		}
		via, _ := netip.AddrFromSlice(rtnetlink.NestedAttr(hops[unix.SizeofRtNexthop:size], unix.RTA_GATEWAY))
		routes = append(routes, route{
			key:    key,
			via:    via,
			device: int(rtnetlink.Uint32(hops[4:])),
			onLink: hops[2]&unix.RTNH_F_ONLINK != 0,
		})
		hops = hops[size:]
	}
	return routes
}

// request sends a request to add or delete the route and returns the result.
func (r route) request(k *Kernel, kind, flags uint16) error {
	var b rtnetlink.Batch
	r.appendRequest(&b, kind, flags)
	return k.conn.Run(&b, true)[0]
}

// appendRequest appends a request to add or delete the route.
func (r route) appendRequest(b *rtnetlink.Batch, kind, flags uint16) {
	body := make([]byte, unix.SizeofRtMsg)
	body[0] = addrFamily(r.key.to.Addr())
	body[1] = byte(r.key.to.Bits())
	body[5] = Protocol
	body[6] = unix.RT_SCOPE_UNIVERSE
	body[7] = unix.RTN_UNICAST
	switch {
	case kind == unix.RTM_DELROUTE:
		body[6] = unix.RT_SCOPE_NOWHERE // match any scope
	case body[0] == unix.AF_INET && !r.via.IsValid():
		body[6] = unix.RT_SCOPE_LINK
	}
	if r.onLink {
		body[8] = unix.RTNH_F_ONLINK
	}
	b.Add(kind, flags, body)
	b.Attr(unix.RTA_DST, r.key.to.Addr().AsSlice())
	b.Attr32(unix.RTA_TABLE, r.key.table)
	b.Attr32(unix.RTA_PRIORITY, r.key.metric)
	b.Attr32(unix.RTA_OIF, uint32(r.device))
	switch {
	case r.via.IsValid():
		b.Attr(unix.RTA_GATEWAY, r.via.AsSlice())
	case kind == unix.RTM_DELROUTE && body[0] == unix.AF_INET6:
		// A deletion without a gateway matches any gateway, and also deletes the routes of other
		// programs that are joined to the match. The gateway :: matches only a direct route.
		b.Attr(unix.RTA_GATEWAY, netip.IPv6Unspecified().AsSlice())
	}
	if r.source.IsValid() {
		b.Attr(unix.RTA_PREFSRC, r.source.AsSlice())
	}
}

// add adds the route. flags is 0 or NLM_F_EXCL. The caller must hold k.configMu.
func (r route) add(k *Kernel, flags uint16) error {
	err := r.request(k, unix.RTM_NEWROUTE, unix.NLM_F_CREATE|flags)
	if mayHaveSucceeded(err) {
		k.tableOf(r.key).remember(r)
	}
	return err
}

// delete deletes the route. The caller must hold k.configMu.
func (r route) delete(k *Kernel) error {
	err := r.request(k, unix.RTM_DELROUTE, 0)
	if err == nil {
		k.tableOf(r.key).forget(r)
	}
	return err
}

// resolveRoute converts r to a kernel route, including its interface index. The caller must hold
// k.configMu.
func (s *Snapshot) resolveRoute(r fsm.Route, addrs []vipctl.Address) (route, error) {
	device, err := s.routeLinkIndex(r, addrs)
	return route{key: newRouteKey(r), via: r.Via, source: r.Source, device: device, onLink: r.OnLink}, err
}

// routeLinkIndex returns the index of the interface for r. In order of preference, that is the
// interface that r names, the interface on which a network of the host contains the next hop, or
// the interface of the group address in addrs whose network contains it.
func (s *Snapshot) routeLinkIndex(r fsm.Route, addrs []vipctl.Address) (int, error) {
	if r.Interface != "" {
		return s.k.linkIndex(r.Interface)
	}
	switch indices := netipx.LongestMatch(s.hostAddrsByLink, r.Via); len(indices) {
	case 1:
		return indices[0], nil
	case 0:
	default:
		return 0, fmt.Errorf("%s is in the subnet of several interfaces; choose one with `interface:`", r.Via)
	}
	bits := -1
	link := ""
	for _, a := range addrs {
		if a.Prefix.Contains(r.Via) && a.Prefix.Bits() > bits {
			bits = a.Prefix.Bits()
			link = a.Link
		}
	}
	if link == "" {
		return 0, fmt.Errorf("no interface's subnet contains the next hop %s; specify the interface with `interface:`",
			r.Via)
	}
	return s.k.linkIndex(link)
}

// findMissingRoutes returns those of routes that do not exist with the right settings. The caller
// must hold k.configMu.
func (s *Snapshot) findMissingRoutes(routes []fsm.Route, addrs []vipctl.Address) (missing []fsm.Route, err error) {
	for _, r := range routes {
		want, err := s.resolveRoute(r, addrs)
		if err != nil {
			missing = append(missing, r) // AddRoutes reports the error
			continue
		}
		exists, err := s.hasRoute(want)
		if err != nil {
			return nil, err
		}
		if !exists {
			missing = append(missing, r)
		}
	}
	return missing, nil
}

// AddRoutes adds routes in order. The call is all or nothing: on error, the routes that it added
// are removed again in reverse order. Existing routes are left unchanged, except that a managed
// route with a different next hop, interface or source is replaced. A route of the host with the
// same destination, metric and table is left alone and causes an error.
//
// The prefix route of an address in the main table is no obstacle, and stays in place. An IPv4
// route is added in front of it. An IPv6 route without a next hop gets the metric 255 instead of
// 256, and 258 instead of 257.
//
// A route's Source must already be an address of the host. addrs holds the group's VIPs, which
// determine the interface for a next hop outside the host's own networks.
func (k *Kernel) AddRoutes(routes []fsm.Route, addrs []vipctl.Address) error {
	if len(routes) == 0 {
		return nil
	}
	k.configMu.Lock()
	defer k.configMu.Unlock()
	s, err := k.Snapshot()
	if err != nil {
		return err
	}
	var added []route
	for _, r := range routes {
		want, err := s.resolveRoute(r, addrs)
		if err != nil {
			return errors.Join(fmt.Errorf("route to %s: %w", r, err), deleteEntries(k, added))
		}
		isNew, err := s.ensureRoute(r, want)
		if isNew {
			added = append(added, want)
		}
		if err != nil {
			return errors.Join(routeError(r, err), deleteEntries(k, added))
		}
	}
	return nil
}

// ensureRoute makes want the only route that is installed for r. isNew is true if the call may have
// added the route.
func (s *Snapshot) ensureRoute(r fsm.Route, want route) (isNew bool, err error) {
	table := s.k.tableOf(want.key)
	if s.k.confirmRoute(want) {
		table.remember(want)
		return false, nil
	}
	// The kernel reports most leftovers of an earlier run as a conflict, but not those at the
	// metric of an IPv6 prefix route.
	if key := configuredKey(r); avoidPrefixMetrics(key) != key {
		if err := s.refreshedTables.once(table, table.refresh); err != nil {
			return false, err
		}
	}
	if len(table.findGroupRoutes(r)) == 0 {
		err := s.addRoute(want)
		if !errors.Is(err, unix.EEXIST) {
			return mayHaveSucceeded(err), err
		}
	}
	if err := s.reloadedTables.once(table, table.reload); err != nil || table.contains(want) {
		return false, err
	}
	// NLM_F_REPLACE could replace a prefix route with the same key instead.
	if err := deleteEntries(s.k, table.findGroupRoutes(r)); err != nil {
		return false, err
	}
	err = s.addRoute(want)
	return mayHaveSucceeded(err), err
}

// addRoute adds r, unless the host has a route with the same key that is not a prefix route.
func (s *Snapshot) addRoute(r route) error {
	addErr := r.add(s.k, unix.NLM_F_EXCL)
	if !errors.Is(addErr, unix.EEXIST) {
		return addErr
	}
	mayJoin, err := s.mayJoinPrefixRoute(r)
	if !mayJoin {
		return cmp.Or(err, addErr)
	}
	return r.add(s.k, 0)
}

func routeError(r fsm.Route, err error) error {
	hint := ""
	switch {
	case errors.Is(err, unix.EEXIST):
		key := newRouteKey(r)
		hint = fmt.Sprintf("the host already has a route to %s with metric %d in table %d, which quorate does not "+
			"replace; remove the host's route, or raise its metric: ", key.to, key.metric, key.table)
	case errors.Is(err, unix.ENETUNREACH), errors.Is(err, unix.EHOSTUNREACH):
		hint = fmt.Sprintf("no subnet of the interface contains the next hop %s; if it is directly reachable "+
			"anyway, set `onlink: true`: ", r.Via)
	case errors.Is(err, unix.EINVAL) &&
		(strings.Contains(err.Error(), "source") || strings.Contains(err.Error(), "prefsrc")):
		hint = fmt.Sprintf("the source %s is not an address of this host: ", r.Source)
	case errors.Is(err, unix.ENETDOWN):
		hint = "the interface is down: "
	}
	return fmt.Errorf("add the route to %s: %s%w", r, hint, err)
}

// RemoveRoutes removes routes in reverse order. It returns nil only if the kernel has confirmed each
// deletion, or a recent dump lacked the route and this Kernel has not added the route since. It
// touches only routes marked with Protocol, and a nonexistent route is not an error.
func (k *Kernel) RemoveRoutes(routes []fsm.Route) error {
	k.configMu.Lock()
	defer k.configMu.Unlock()
	refreshed := tableSet{}
	var errs []error
	for _, r := range slices.Backward(routes) {
		errs = append(errs, k.removeRoute(r, refreshed))
	}
	return joinErrors(errs)
}

// removeRoute removes the routes that were installed for r. The caller must hold k.configMu.
func (k *Kernel) removeRoute(r fsm.Route, refreshed tableSet) error {
	table := k.tableOf(newRouteKey(r))
	if len(table.findGroupRoutes(r)) == 0 { // an earlier run may have left the route
		if err := refreshed.once(table, table.refresh); err != nil {
			return err
		}
	}
	if k.tryDeleteRoutes(table.findGroupRoutes(r)) {
		return nil
	}
	return deleteUntilGone(k, func() ([]route, error) {
		err := table.reload()
		return table.findGroupRoutes(r), err
	})
}

// tryDeleteRoutes deletes routes that are expected to exist, and returns false as soon as one does
// not. The caller must hold k.configMu.
func (k *Kernel) tryDeleteRoutes(routes []route) bool {
	for _, r := range routes {
		// In an IPv4 deletion, the metric 0 matches any metric. If r were gone, the request would
		// delete the route of another group.
		if r.key.metric == 0 && !k.confirmRoute(r) {
			return false
		}
		if err := r.delete(k); err != nil {
			return false
		}
	}
	return true
}
