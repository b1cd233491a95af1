package kernel

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/subnets"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// A routeKey identifies a route. The kernel has at most one of ours with the same key.
type routeKey struct {
	to            netip.Prefix
	table, metric uint32
}

// keyOf returns the key of a route, with the kernel's defaults where the route says nothing.
func newRouteKey(r fsm.Route) routeKey {
	key := routeKey{to: r.To.Masked(), table: cmp.Or(r.Table, unix.RT_TABLE_MAIN), metric: r.Metric}
	if key.metric == 0 && r.To.Addr().Is6() {
		key.metric = ip6DefaultMetric
	}
	return key
}

const ip6DefaultMetric = 1024 // IP6_RT_PRIO_USER of include/uapi/linux/ipv6_route.h

// A route that is in the kernel, or has to be there.
type route struct {
	key         routeKey
	via, source netip.Addr // zero if there is none
	device      int
	onLink      bool
}

func (r route) toFSM(link string) fsm.Route {
	out := fsm.Route{To: r.key.to, Via: r.via, Interface: link, Source: r.source, Table: r.key.table, Metric: r.key.metric, OnLink: r.onLink}
	if out.Table == unix.RT_TABLE_MAIN {
		out.Table = 0
	}
	if out.To.Addr().Is6() && out.Metric == ip6DefaultMetric {
		out.Metric = 0
	}
	return out
}

// String describes the route.
func (r route) String() string { return "route to " + r.toFSM("").String() }

func addrFamily(addr netip.Addr) byte {
	if addr.Is4() {
		return unix.AF_INET
	}
	return unix.AF_INET6
}

// routes returns the routes with our mark.
func (k *Kernel) routes() ([]route, error) {
	body := make([]byte, unix.SizeofRtMsg)
	body[5] = Protocol // where the kernel can, it returns no others
	return dump(k, "routes", rtnetlink.List(unix.RTM_GETROUTE, body), parseRoute)
}

// routeOf reads struct rtmsg and its attributes (rtnetlink(7)). ok is false if the route does not have our mark.
func parseRoute(entry []byte) (r route, ok bool) {
	if len(entry) < unix.SizeofRtMsg || entry[5] != Protocol {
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
	return r, r.key.to.IsValid()
}

// request has the kernel add or delete the route.
func (r route) request(k *Kernel, kind, flags uint16) error {
	body := make([]byte, unix.SizeofRtMsg)
	body[0], body[1] = addrFamily(r.key.to.Addr()), byte(r.key.to.Bits())
	body[5], body[6], body[7] = Protocol, unix.RT_SCOPE_UNIVERSE, unix.RTN_UNICAST
	switch {
	case kind == unix.RTM_DELROUTE:
		body[6] = unix.RT_SCOPE_NOWHERE // of any scope
	case body[0] == unix.AF_INET && !r.via.IsValid():
		body[6] = unix.RT_SCOPE_LINK
	}
	if r.onLink {
		body[8] = unix.RTNH_F_ONLINK
	}
	var b rtnetlink.Batch
	b.Add(kind, flags, body)
	b.Attr(unix.RTA_DST, r.key.to.Addr().AsSlice())
	b.Attr32(unix.RTA_TABLE, r.key.table)
	b.Attr32(unix.RTA_PRIORITY, r.key.metric)
	b.Attr32(unix.RTA_OIF, uint32(r.device))
	if r.via.IsValid() {
		b.Attr(unix.RTA_GATEWAY, r.via.AsSlice())
	}
	if r.source.IsValid() {
		b.Attr(unix.RTA_PREFSRC, r.source.AsSlice())
	}
	return k.conn.Run(&b, true)[0]
}

func (r route) delete(k *Kernel) error { return r.request(k, unix.RTM_DELROUTE, 0) }

// resolve returns the route with its device. The caller must hold k.addrs.
func (v *View) resolveRoute(r fsm.Route, addrs []vipctl.Address) (route, error) {
	device, err := v.routeLinkIndex(r, addrs)
	return route{key: newRouteKey(r), via: r.Via, source: r.Source, device: device, onLink: r.OnLink}, err
}

// deviceOf finds the device of a route. That is the device which the route names. Otherwise it is the device on which
// the host has a network that contains the next hop, or else the device of a group's address whose network contains it.
func (v *View) routeLinkIndex(r fsm.Route, addrs []vipctl.Address) (int, error) {
	if r.Interface != "" {
		return v.k.linkIndex(r.Interface)
	}
	switch indices := subnets.LongestMatch(v.hostAddrsByLink, r.Via); len(indices) {
	case 1:
		return indices[0], nil
	case 0:
	default:
		return 0, fmt.Errorf("%s lies in the network of several devices; say which with `interface:`", r.Via)
	}
	bits, link := -1, ""
	for _, a := range addrs {
		if a.Prefix.Contains(r.Via) && a.Prefix.Bits() > bits {
			bits, link = a.Prefix.Bits(), a.Link
		}
	}
	if link == "" {
		return 0, fmt.Errorf("no device's network contains the next hop %s; say which device with `interface:`", r.Via)
	}
	return v.k.linkIndex(link)
}

// hasRoute reports whether the route is there as it should be.
func (v *View) hasRoute(r fsm.Route, addrs []vipctl.Address) bool {
	want, err := v.resolveRoute(r, addrs)
	return err == nil && slices.Contains(v.routes, want)
}

// PutRoutes puts the routes into the kernel, in order, all or nothing: after an error, those that this call has added
// are removed again, in reverse order. Routes that are there are left as they are. One of ours with another next hop,
// device or source is replaced. A route of the host with the same destination, metric and table is left alone, and is
// an error.
//
// A Source must already be an address of the host. at has the addresses of the group, which show the device for a next
// hop that is in none of the host's networks.
func (k *Kernel) PutRoutes(routes []fsm.Route, addrs []vipctl.Address) error {
	if len(routes) == 0 {
		return nil
	}
	k.configMu.Lock()
	defer k.configMu.Unlock()
	v, err := k.Look()
	if err != nil {
		return err
	}
	if v.routes, err = k.routes(); err != nil {
		return err
	}
	var added []route
	for _, r := range routes {
		want, err := v.resolveRoute(r, addrs)
		if err != nil {
			return errors.Join(fmt.Errorf("route to %s: %w", r, err), deleteEntries(k, added))
		}
		if slices.Contains(v.routes, want) {
			continue
		}
		flags := uint16(unix.NLM_F_CREATE | unix.NLM_F_EXCL)
		replaces := slices.ContainsFunc(v.routes, func(h route) bool { return h.key == want.key })
		if replaces {
			flags = unix.NLM_F_CREATE | unix.NLM_F_REPLACE
		}
		if err := want.request(k, unix.RTM_NEWROUTE, flags); err != nil {
			if errors.Is(err, rtnetlink.ErrUnanswered) {
				added = append(added, want)
			}
			return errors.Join(routeError(r, err), deleteEntries(k, added))
		}
		if !replaces {
			added = append(added, want)
		}
	}
	return nil
}

func routeError(r fsm.Route, err error) error {
	hint := ""
	switch {
	case errors.Is(err, unix.EEXIST):
		key := newRouteKey(r)
		hint = fmt.Sprintf("the host has a route to %s with metric %d in table %d already, which is not replaced; "+
			"remove that one, or give this one another metric: ", key.to, key.metric, key.table)
	case errors.Is(err, unix.ENETUNREACH), errors.Is(err, unix.EHOSTUNREACH):
		hint = fmt.Sprintf("no network of the device contains the next hop %s; if it is there all the same, say `onlink: true`: ", r.Via)
	case errors.Is(err, unix.EINVAL) && (strings.Contains(err.Error(), "source") || strings.Contains(err.Error(), "prefsrc")):
		hint = fmt.Sprintf("the source %s is no address of this host: ", r.Source)
	case errors.Is(err, unix.ENETDOWN):
		hint = "the device is down: "
	}
	return fmt.Errorf("put the route to %s: %s%w", r, hint, err)
}

// TakeRoutes removes the routes, beginning with the last one. It returns nil only if another look shows that all of
// them are gone. It touches only routes with our mark. A route that is not there is gone.
func (k *Kernel) TakeRoutes(routes []fsm.Route) error {
	if len(routes) == 0 {
		return nil
	}
	return deleteUntilGone(k, func() (found []route, err error) {
		have, err := k.routes()
		for _, r := range routes {
			key := newRouteKey(r)
			if i := slices.IndexFunc(have, func(h route) bool { return h.key == key }); i >= 0 {
				found = append(found, have[i])
			}
		}
		return found, err
	})
}
