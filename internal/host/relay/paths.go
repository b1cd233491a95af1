package relay

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/traffic"
)

// A clientPath says how this host reaches the client of a VIP.
type clientPath uint8

const (
	_ clientPath = iota
	// Through the VIP's interface. Only these connections can be relayed.
	viaVIPLink
	// Through another interface, or not at all.
	viaOtherLink
	// The client is the VIP's new owner, or behind it, such as one of its containers.
	viaOwner
)

// A pathFinder looks up and caches the paths to the clients of VIPs.
type pathFinder struct {
	k          *kernel.Kernel
	vips       map[netip.Addr]relayedVIP
	links      map[string]int                 // interface indexes by name; 0 if the interface is gone
	neighbours map[neighbour]net.HardwareAddr // nil if the neighbour table has no entry
	paths      map[[2]netip.Addr]clientPath   // by VIP and client
}

type neighbour struct {
	index int // of the interface
	addr  netip.Addr
}

type relayedVIP struct {
	link     string
	ownerMAC net.HardwareAddr // nil if unknown
}

func newPathFinder(k *kernel.Kernel) *pathFinder {
	return &pathFinder{
		k:          k,
		vips:       map[netip.Addr]relayedVIP{},
		links:      map[string]int{},
		neighbours: map[neighbour]net.HardwareAddr{},
		paths:      map[[2]netip.Addr]clientPath{},
	}
}

// addVIP records the interface of a VIP and the MAC address of its new owner, which may be nil.
func (f *pathFinder) addVIP(vip netip.Addr, link string, ownerMAC net.HardwareAddr) {
	f.vips[vip] = relayedVIP{link, ownerMAC}
}

// find returns the path to the client of a connection.
func (f *pathFinder) find(c traffic.Conn) clientPath {
	key := [2]netip.Addr{c.Own.Addr(), c.Peer.Addr()}
	if f.paths[key] == 0 {
		f.paths[key] = f.lookUp(c.Own.Addr(), c.Peer.Addr())
	}
	return f.paths[key]
}

func (f *pathFinder) lookUp(own, client netip.Addr) clientPath {
	index := f.linkIndex(f.vips[own].link)
	nextHop := client
	if !client.IsLinkLocalUnicast() {
		routes, _ := f.k.Netlink().RouteGetWithOptions(client.AsSlice(),
			&netlink.RouteGetOptions{SrcAddr: own.AsSlice()})
		if len(routes) == 0 || routes[0].LinkIndex != index {
			return viaOtherLink
		}
		if gateway, ok := netip.AddrFromSlice(routes[0].Gw); ok {
			nextHop = gateway.Unmap()
		}
	}
	if f.isNewOwnerAddr(own, nextHop) {
		return viaOwner
	}
	return viaVIPLink
}

// isNewOwnerAddr reports whether the neighbour table maps addr to the new owner of vip.
func (f *pathFinder) isNewOwnerAddr(vip, addr netip.Addr) bool {
	v := f.vips[vip]
	return v.ownerMAC != nil && bytes.Equal(f.macOf(neighbour{f.linkIndex(v.link), addr}), v.ownerMAC)
}

func (f *pathFinder) linkIndex(name string) int {
	if _, known := f.links[name]; !known {
		link, _ := f.k.Link(name) // if the interface is gone, no client is routed through it
		f.links[name] = link.Index
	}
	return f.links[name]
}

func (f *pathFinder) macOf(n neighbour) net.HardwareAddr {
	if _, known := f.neighbours[n]; !known {
		f.neighbours[n], _ = f.k.NeighbourMAC(n.index, n.addr) // after an error, the next poll tries again
	}
	return f.neighbours[n]
}

// explain returns the reason why a connection with the path viaOtherLink cannot be relayed.
func (f *pathFinder) explain(c traffic.Conn) error {
	return fmt.Errorf("this host does not route client %s through %s, the interface of %s, so the new owner cannot relay the replies",
		c.Peer.Addr(), f.vips[c.Own.Addr()].link, c.Own.Addr())
}
