package kernel

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// When an interface loses its last IPv4 address, the kernel disables IPv4 on it and deletes every
// route through it, whichever program added the route. If that address was a VIP, the code in this
// file restores the routes of other programs. Routes that need no address on the interface are
// restored immediately. The rest are restored when a VIP is added again, for example after a
// configuration change.

// A hostRoute is an IPv4 route of another program, as reported by the kernel.
type hostRoute struct {
	message []byte // struct rtmsg and its attributes
	hops    int    // sort key: 0 for a direct route, 1 if it needs a route to its gateway
	lostAt  time.Time
}

// lostRouteTTL is how long restoring a route is retried. After that, the host's own configuration
// may have changed.
const lostRouteTTL = time.Minute

// linksLosingIPv4 returns the indexes of the interfaces that will have no IPv4 address left once
// the given addresses are removed.
func (s *Snapshot) linksLosingIPv4(removing []address) (devices []int) {
	removed := map[addrKey]bool{}
	remaining := map[int]bool{}
	for _, a := range removing {
		removed[a.key()] = true
	}
	for _, a := range s.addresses {
		if a.addr().Is4() && !removed[a.key()] {
			remaining[a.index] = true
		}
	}
	for h := range removed {
		if h.addr.Is4() && !remaining[h.index] {
			devices = append(devices, h.index)
			remaining[h.index] = true
		}
	}
	return devices
}

// saveHostRoutes saves other programs' routes through interfaces that are about to lose their last
// IPv4 address. If the routes cannot be read they are lost, because removing the VIP is more
// important.
func (k *Kernel) saveHostRoutes(devices []int) {
	for _, device := range devices {
		list := tableID{family: unix.AF_INET}.dumpRequest(0)
		list.Attr32(unix.RTA_OIF, uint32(device)) // kernels before 4.20 ignore this filter
		routes, _ := dump(k, "routes", list, func(entry []byte) (hostRoute, bool) {
			return parseHostRoute(entry, device)
		})
		for _, r := range routes {
			r.lostAt = time.Now()
			k.lostRoutes = append(k.lostRoutes, r)
		}
	}
}

// parseHostRoute parses one entry of a route dump. ok is true if the route belongs to another
// program and either uses the given interface or is a multipath route, which might use it.
func parseHostRoute(entry []byte, device int) (r hostRoute, ok bool) {
	if len(entry) < unix.SizeofRtMsg || entry[0] != unix.AF_INET {
		return r, false
	}
	protocol := entry[5]
	flags := rtnetlink.Uint32(entry[8:])
	if protocol == Protocol || protocol == unix.RTPROT_KERNEL || flags&unix.RTM_F_CLONED != 0 {
		return r, false
	}
	r = hostRoute{message: slices.Clone(entry)}
	clear(r.message[8:unix.SizeofRtMsg]) // status flags are not valid in a request
	r.message[8] = byte(flags & unix.RTNH_F_ONLINK)
	for kind, value := range rtnetlink.Attributes(entry[unix.SizeofRtMsg:]) {
		switch kind {
		case unix.RTA_OIF:
			ok = int(rtnetlink.Uint32(value)) == device
		case unix.RTA_GATEWAY, unix.RTA_VIA:
			r.hops = 1
		case unix.RTA_MULTIPATH:
			r.hops = 1
			ok = true
		}
	}
	return r, ok
}

// restoreHostRoutes restores as many of the saved routes as currently possible. A route that
// already exists again is dropped from the list, because another program is maintaining it. The
// caller must hold k.configMu.
func (k *Kernel) restoreHostRoutes() {
	if len(k.lostRoutes) == 0 {
		return
	}
	// Restore direct routes first, because they make the gateways reachable.
	slices.SortStableFunc(k.lostRoutes, func(a, b hostRoute) int { return cmp.Compare(a.hops, b.hops) })
	var b rtnetlink.Batch
	for _, r := range k.lostRoutes {
		b.Add(unix.RTM_NEWROUTE, unix.NLM_F_CREATE|unix.NLM_F_EXCL, r.message)
	}
	var pending []hostRoute
	for i, err := range k.conn.Run(&b, false) {
		if r := k.lostRoutes[i]; err != nil && !errors.Is(err, unix.EEXIST) && time.Since(r.lostAt) < lostRouteTTL {
			pending = append(pending, r)
		}
	}
	k.lostRoutes = pending
}
