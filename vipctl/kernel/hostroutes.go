package kernel

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// When a device loses its last IPv4 address, the kernel switches IPv4 off there and forgets every route by that device,
// whoever has made it. If that address was ours, the routes of others are put back. Those that need no address there
// are put back at once, and the others when there is an address of ours again, such as after a change of the document.

// A hostRoute is an IPv4 route that is not ours, in the form in which the kernel reported it.
type hostRoute struct {
	message []byte // struct rtmsg and the attributes
	hops    int    // 1 if it has a next hop, to which another route leads
	lostAt  time.Time
}

// routeMemory is how long a route is remembered that cannot be put back yet. After that the host's own configuration
// may have changed.
const lostRouteTTL = time.Minute

// emptied returns the devices that have no IPv4 address left without these.
func (v *View) linksLosingIPv4(removing []address) (devices []int) {
	removed, remaining := map[addrKey]bool{}, map[int]bool{}
	for _, a := range removing {
		removed[a.key()] = true
	}
	for _, a := range v.addresses {
		if a.addr().Is4() && !removed[a.key()] {
			remaining[a.index] = true
		}
	}
	for h := range removed {
		if h.addr.Is4() && !remaining[h.index] {
			devices, remaining[h.index] = append(devices, h.index), true
		}
	}
	return devices
}

// remember stores the routes of others by devices that are about to lose their last address. If the routes cannot be
// read, they are lost, because it is more important to remove the address.
func (k *Kernel) saveHostRoutes(devices []int) {
	for _, device := range devices {
		body := make([]byte, unix.SizeofRtMsg)
		body[0] = unix.AF_INET
		list := rtnetlink.List(unix.RTM_GETROUTE, body)
		list.Attr32(unix.RTA_OIF, uint32(device)) // kernels before 4.20 do not filter
		routes, _ := dump(k, "routes", list, func(entry []byte) (hostRoute, bool) { return parseHostRoute(entry, device) })
		for _, r := range routes {
			r.lostAt = time.Now()
			k.lostRoutes = append(k.lostRoutes, r)
		}
	}
}

// hostRouteOf reads a route. ok is true if it belongs to others, and may go by the device.
func parseHostRoute(entry []byte, device int) (r hostRoute, ok bool) {
	if len(entry) < unix.SizeofRtMsg || entry[0] != unix.AF_INET {
		return r, false
	}
	protocol, flags := entry[5], rtnetlink.Uint32(entry[8:])
	if protocol == Protocol || protocol == unix.RTPROT_KERNEL || flags&unix.RTM_F_CLONED != 0 {
		return r, false
	}
	r = hostRoute{message: slices.Clone(entry)}
	clear(r.message[8:unix.SizeofRtMsg]) // the flags that describe its state do not belong in a request
	r.message[8] = byte(flags & unix.RTNH_F_ONLINK)
	for kind, value := range rtnetlink.Attributes(entry[unix.SizeofRtMsg:]) {
		switch kind {
		case unix.RTA_OIF:
			ok = int(rtnetlink.Uint32(value)) == device
		case unix.RTA_GATEWAY, unix.RTA_VIA:
			r.hops = 1
		case unix.RTA_MULTIPATH:
			r.hops, ok = 1, true
		}
	}
	return r, ok
}

// putBack puts back the routes that were lost with an address of ours, as far as that is possible now. If a route is
// there again already, somebody else looks after it. The caller must hold k.addrs.
func (k *Kernel) restoreHostRoutes() {
	if len(k.lostRoutes) == 0 {
		return
	}
	slices.SortStableFunc(k.lostRoutes, func(a, b hostRoute) int { return cmp.Compare(a.hops, b.hops) }) // next hops are reached by the first ones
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
