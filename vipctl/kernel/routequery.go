package kernel

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// Linux has no request that reads one route by its key. This file has the substitutes.

// confirmRoute reports whether the managed route r is certain to exist, without a dump. The result
// is false for an IPv6 route that exists but is not in use, such as one in a table that no rule
// selects.
func (k *Kernel) confirmRoute(r route) bool {
	if r.key.to.Addr().Is4() {
		// Without NLM_F_CREATE, IPv4 changes nothing. The error is EEXIST if there is an identical
		// route, including the protocol. IPv6 would add the route anyway.
		return errors.Is(r.request(k, unix.RTM_NEWROUTE, 0), unix.EEXIST)
	}
	match, err := k.lookUpPrefix(r.key.to, r.device)
	return err == nil && match.protocol == Protocol && match.route == r
}

// An anyRoute is a route of any program.
type anyRoute struct {
	route
	protocol byte
	isDirect bool // a unicast route without a gateway
}

// parseRouteDetails is like parseAnyRoute, but includes the protocol and the kind of the route.
func parseRouteDetails(entry []byte) (anyRoute, bool) {
	r, ok := parseAnyRoute(entry)
	if !ok {
		return anyRoute{}, false
	}
	// IPv4 merges the local table into the main table, and a lookup then reports the latter.
	if r.key.table == unix.RT_TABLE_MAIN && (entry[7] == unix.RTN_LOCAL || entry[7] == unix.RTN_BROADCAST) {
		r.key.table = unix.RT_TABLE_LOCAL
	}
	isDirect := entry[7] == unix.RTN_UNICAST && r.device != 0 && !r.via.IsValid()
	return anyRoute{route: r, protocol: entry[5], isDirect: isDirect}, true
}

// lookUpRoute returns the route that the host uses for dst. If device is nonzero, only routes
// through that interface are considered.
func (k *Kernel) lookUpRoute(dst netip.Addr, device int) (match anyRoute, err error) {
	flags := uint32(unix.RTM_F_FIB_MATCH)
	if dst.Is4() {
		flags |= unix.RTM_F_LOOKUP_TABLE // IPv6 always reports the table, and rejects this flag
	}
	body := make([]byte, unix.SizeofRtMsg)
	body[0] = addrFamily(dst)
	body[1] = byte(dst.BitLen())
	binary.NativeEndian.PutUint32(body[8:], flags)
	var request rtnetlink.Batch
	request.Add(unix.RTM_GETROUTE, 0, body)
	request.Attr(unix.RTA_DST, dst.AsSlice())
	request.Attr32(unix.RTA_OIF, uint32(device))
	err = k.conn.Get(&request, func(entry []byte) { match, _ = parseRouteDetails(entry) })
	return match, err
}

// lookUpPrefix is like lookUpRoute for an address in p. It tries to find an address that has no more
// specific route than p.
func (k *Kernel) lookUpPrefix(p netip.Prefix, device int) (match anyRoute, err error) {
	// For a default route, the first pattern gives a reserved address, which no BGP table covers.
	for _, hostBits := range []byte{0xf5, 0x2a, 0x9c} {
		match, err = k.lookUpRoute(addressIn(p, hostBits), device)
		if err != nil || match.key.to.Bits() <= p.Bits() {
			break
		}
	}
	return match, err
}

// addressIn returns the address in p whose host part repeats the bits of pattern.
func addressIn(p netip.Prefix, pattern byte) netip.Addr {
	raw := p.Masked().Addr().AsSlice()
	for i := range raw {
		networkBits := min(max(p.Bits()-8*i, 0), 8)
		raw[i] |= pattern & (0xff >> networkBits)
	}
	addr, _ := netip.AddrFromSlice(raw)
	return addr
}

// scanRoutes streams a route dump to fn, and returns rtnetlink.ErrTooSlow if the deadline passes.
func (k *Kernel) scanRoutes(request *rtnetlink.Batch, deadline time.Time, fn func(anyRoute)) error {
	err := k.WithOwnConn(func(c *rtnetlink.Conn) error {
		return c.Dump(request, deadline, func(entry []byte) {
			r, ok := parseRouteDetails(entry)
			if !ok {
				return
			}
			fn(r)
			if r.protocol != Protocol {
				return
			}
			// Routes that are joined to a managed one belong to other programs.
			for i, joined := range parseJoinedRoutes(entry, r.key) {
				if i > 0 {
					fn(anyRoute{route: joined, protocol: unix.RTPROT_UNSPEC})
				}
			}
		})
	})
	// A router's table changes all the time, so another attempt would not be more consistent.
	if err == nil || isMissingTable(err) || errors.Is(err, netlink.ErrDumpInterrupted) {
		return nil
	}
	return fmt.Errorf("list routes: %w", err)
}

// peekRoutes is like scanRoutes, but reads only the first few hundred routes.
func (k *Kernel) peekRoutes(request *rtnetlink.Batch, fn func(anyRoute)) error {
	return k.scanRoutes(request, time.Now(), fn)
}

// routesWithKey returns the routes of any program that have the given key. In a large table, it may
// omit routes that are not in use because another route with the key precedes them.
func (k *Kernel) routesWithKey(key routeKey) (found []anyRoute, err error) {
	collect := func(r anyRoute) {
		if r.key == key && !slices.Contains(found, r) {
			found = append(found, r)
		}
	}
	request := key.tableID().dumpRequest(0)
	if err := k.peekRoutes(request, collect); !errors.Is(err, rtnetlink.ErrTooSlow) {
		return found, err
	}
	if match, err := k.lookUpPrefix(key.to, 0); err == nil && match.key == key {
		collect(match)
		return found, nil
	}
	// Rules or other routes keep a lookup from reaching the key.
	err = k.scanRoutes(request, time.Time{}, collect)
	return found, err
}

// HasIPv4Route reports whether the main table has an IPv4 route through the interface with the given
// index.
func (k *Kernel) HasIPv4Route(index int) (found bool, err error) {
	request := tableID{unix.AF_INET, unix.RT_TABLE_MAIN}.dumpRequest(0)
	request.Attr32(unix.RTA_OIF, uint32(index))
	err = k.peekRoutes(request, func(anyRoute) { found = true })
	if found {
		return true, nil
	}
	return false, err
}
