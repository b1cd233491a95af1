package traffic

import (
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// An Arrival describes VIPs that this host has just begun to serve.
type Arrival struct {
	Addrs []netip.Addr // a link-local address has its interface as the zone
	// Networks lists the subnets of the VIPs, and Routes the destinations of the routes that were
	// installed with them.
	Networks, Routes []netip.Prefix
	// TakenOver is set if another host has served the VIPs until now.
	TakenOver bool
	// A socket of a VIP is stale if it has received nothing since StaleBefore. The zero value means
	// that none is.
	StaleBefore time.Time
	// StaleNAT is set if the host may have NAT entries from an earlier time as the owner. Their age
	// is unknown, so connections that are opened during the call are affected too.
	StaleNAT bool
}

// EndStaleConnections ends the connection state of this host that predates the arrivals, and on
// which a client would hang. It runs while the host serves the VIPs, and spares new connections.
//
//   - It resets stale sockets of the VIPs. They would ignore the packets of a client that has since
//     reconnected from the same port.
//   - It resets the connections of local programs and containers to the previous owner.
//   - It deletes the conntrack entries that were made without the NAT rules that apply now, because
//     the kernel decides only once per connection whether to apply NAT.
//
// isUplink reports whether an interface index leads to other hosts. EndStaleConnections attempts
// every step even if another fails.
func EndStaleConnections(k *kernel.Kernel, arrivals []Arrival, isUplink func(device int) bool) error {
	s, err := newStaleSweep(k, arrivals, isUplink)
	if err != nil {
		return err
	}
	// The order matters: a new connection that one listing contains is also in the later ones.
	clients, clientsErr := listSockets(k, waitingClients, s.takenOver, s.deadline)
	entries, entriesErr := listConntrack(k, s.mayMatter)
	staleSockets, socketsErr := s.classifySockets(entries)
	if socketsErr == nil {
		staleSockets = append(staleSockets, s.strandedClients(clients, entries)...)
	} else { // without the whole list of sockets, new TCP connections would look stale
		entries = slices.DeleteFunc(entries, func(e conntrackEntry) bool { return e.isTCP && s.isToVIP(e.flow) })
	}
	_, destroyErr := destroySockets(k, tcpConnections, staleSockets, s.deadline)
	stale := slices.DeleteFunc(entries, func(e conntrackEntry) bool { return !s.isStale(e) })
	_, deleteErr := deleteConntrack(k, stale)
	probeErr := provokeResets(k, s.localClientsAmong(stale))
	return errors.Join(clientsErr, entriesErr, socketsErr, destroyErr, deleteErr, probeErr)
}

// waitingClients selects the sockets that may be waiting for data from an address. A socket that is
// still connecting needs no reset, because its next SYN reaches the new owner.
var waitingClients = socketKind{
	protocol: tcpConnections.protocol,
	states:   1<<unix.BPF_TCP_ESTABLISHED | 1<<unix.BPF_TCP_FIN_WAIT1 | 1<<unix.BPF_TCP_FIN_WAIT2,
	name:     tcpConnections.name,
	kconfig:  tcpConnections.kconfig,
	byPeer:   true,
}

// A staleSweep holds the state of one call to EndStaleConnections.
type staleSweep struct {
	k          *kernel.Kernel
	deadline   time.Time
	isExternal func(netip.Addr) bool

	// All VIPs, and those that were taken over, as returned by resolveZones.
	vips, takenOver map[netip.Addr][]int
	staleBefore     map[netip.Addr]time.Time // by VIP, without its zone
	staleNAT        map[netip.Addr]bool
	networks        map[netip.Prefix]bool // the subnets of the VIPs
	routes          map[netip.Prefix]bool
	rerouted        map[netip.Addr]bool // caches isRerouted
	live            map[Conn]bool       // the sockets of the VIPs that are not stale
}

func newStaleSweep(k *kernel.Kernel, arrivals []Arrival, isUplink func(int) bool) (*staleSweep, error) {
	s := &staleSweep{
		k:           k,
		deadline:    time.Now().Add(sweepTimeout),
		isExternal:  routedVia(k, isUplink),
		staleBefore: map[netip.Addr]time.Time{},
		staleNAT:    map[netip.Addr]bool{},
		networks:    map[netip.Prefix]bool{},
		routes:      map[netip.Prefix]bool{},
		rerouted:    map[netip.Addr]bool{},
		live:        map[Conn]bool{},
	}
	var all, takenOver []netip.Addr
	for _, arrival := range arrivals {
		all = append(all, arrival.Addrs...)
		if arrival.TakenOver {
			takenOver = append(takenOver, arrival.Addrs...)
		}
		for _, a := range arrival.Addrs {
			a = a.WithZone("")
			// A link-local address can arrive on several interfaces.
			if other, ok := s.staleBefore[a]; !ok || arrival.StaleBefore.Before(other) {
				s.staleBefore[a] = arrival.StaleBefore
			}
			s.staleNAT[a] = arrival.StaleNAT
		}
		for _, p := range arrival.Networks {
			if !p.IsSingleIP() {
				s.networks[p.Masked()] = true
			}
		}
		for _, p := range arrival.Routes {
			s.routes[p] = true
		}
	}
	var allErr, takenOverErr error
	s.vips, allErr = resolveZones(k, all)
	s.takenOver, takenOverErr = resolveZones(k, takenOver)
	return s, errors.Join(allErr, takenOverErr)
}

// isVIP reports whether a has arrived. It is false for a link-local address, because a conntrack
// entry does not name its interface.
func (s *staleSweep) isVIP(a netip.Addr) bool {
	_, arrived := s.vips[a]
	return arrived && !(a.Is6() && a.IsLinkLocalUnicast())
}

func (s *staleSweep) isToVIP(f flow) bool { return s.isVIP(f.orig.dst) }

// mayMatter selects the conntrack entries for the other methods. It makes no system call, because
// the table can have a million entries.
func (s *staleSweep) mayMatter(f flow) bool {
	if _, hasStaleNAT := f.natPeer(s.staleNAT); hasStaleNAT || s.isToVIP(f) {
		return true
	}
	// A standby passes a flow on to the owner, which sends the replies directly to the client.
	if f.hasDestNAT() || f.hasSourceNAT() || f.hasReply() || !f.orig.dst.IsGlobalUnicast() {
		return false
	}
	return longestMatch(s.routes, f.orig.dst) >= 0 || longestMatch(s.networks, f.orig.dst) >= 0
}

// kernelTick is the longest timer tick of Linux, and thus the error of socket.lastReceived.
const kernelTick = 10 * time.Millisecond

// classifySockets returns the stale sockets of the VIPs, and records the others in s.live. It does
// nothing if neither the arrivals nor the conntrack entries call for a list of the sockets.
func (s *staleSweep) classifySockets(entries []conntrackEntry) (stale []socket, err error) {
	needsSocket := func(e conntrackEntry) bool { return e.isTCP && s.isToVIP(e.flow) }
	if len(s.takenOver) == 0 && !slices.ContainsFunc(entries, needsSocket) {
		return nil, nil
	}
	kind := tcpConnections
	kind.withInfo = true
	err = forEachSocket(s.k, kind, s.vips, s.deadline, func(sock socket) {
		conn := sock.conn()
		staleBefore := s.staleBefore[conn.Own.Addr()]
		if !sock.lastReceived.IsZero() && sock.lastReceived.Add(kernelTick).Before(staleBefore) {
			stale = append(stale, sock)
		} else {
			s.live[conn] = true
		}
	})
	return stale, err
}

// strandedClients returns those of the client sockets whose other end is on the previous owner: it
// is neither a local socket, nor reached through a NAT rule of this host.
func (s *staleSweep) strandedClients(clients []socket, entries []conntrackEntry) []socket {
	translated := map[Conn]bool{}
	for _, e := range entries {
		if len(clients) > 0 && e.isTCP && e.hasDestNAT() {
			translated[incomingConn(e.message, nl.CTA_TUPLE_ORIG)] = true
		}
	}
	return slices.DeleteFunc(clients, func(client socket) bool {
		server := client.conn().reversed()
		return s.live[server] || translated[server]
	})
}

// isStale reports whether an entry that mayMatter has selected must be deleted.
func (s *staleSweep) isStale(e conntrackEntry) bool {
	if peer, hasStaleNAT := e.natPeer(s.staleNAT); hasStaleNAT {
		return s.isExternal(peer)
	}
	switch {
	case e.hasDestNAT():
		return false
	case !s.isToVIP(e.flow):
		return s.isRerouted(e.orig.dst)
	case e.isTCP:
		// The entry would make a firewall drop the packets of a later connection with these ports.
		return !s.live[incomingConn(e.message, nl.CTA_TUPLE_ORIG)]
	}
	// The entry may keep the flow from a published port. A reply to another host shows that the flow
	// works, whereas the replies to a local client may have come from the previous owner.
	return !e.hasReply() || !s.isExternal(e.orig.src)
}

// isRerouted reports whether this host reaches dst by one of the routes that have arrived, or from
// a VIP. A flow to dst that is older than the arrival has then missed the masquerading on that path.
func (s *staleSweep) isRerouted(dst netip.Addr) bool {
	if _, known := s.rerouted[dst]; !known {
		// The lookup ignores other routing tables, so an arrived route counts unless the main table
		// has a more specific one.
		bits, source := bestRoute(s.k, dst)
		s.rerouted[dst] = longestMatch(s.routes, dst) >= bits || s.isVIP(source)
	}
	return s.rerouted[dst]
}

// bestRoute returns the prefix length and the preferred source address of the route that the kernel
// chooses for dst. The results are zero if there is no route.
func bestRoute(k *kernel.Kernel, dst netip.Addr) (bits int, source netip.Addr) {
	routes, _ := k.Netlink().RouteGetWithOptions(dst.AsSlice(), &netlink.RouteGetOptions{FIBMatch: true})
	if len(routes) == 0 {
		return 0, source
	}
	if routes[0].Dst != nil {
		bits = rtnetlink.PrefixOf(routes[0].Dst).Bits()
	}
	source, _ = netip.AddrFromSlice(routes[0].Src)
	return bits, source.Unmap()
}

// longestMatch returns the length of the longest prefix that contains addr, or -1.
func longestMatch(prefixes map[netip.Prefix]bool, addr netip.Addr) int {
	for bits := addr.BitLen(); bits >= 0 && len(prefixes) > 0; bits-- {
		if prefixes[netip.PrefixFrom(addr, bits).Masked()] {
			return bits
		}
	}
	return -1
}

// localClientsAmong returns the open TCP connections from this host and its containers to the VIPs
// that were taken over.
func (s *staleSweep) localClientsAmong(entries []conntrackEntry) (conns []Conn) {
	for _, e := range entries {
		_, isTakenOver := s.takenOver[e.orig.dst]
		if isTakenOver && isOpenTCP(e.message) && !s.isExternal(e.orig.src) {
			conns = append(conns, incomingConn(e.message, nl.CTA_TUPLE_ORIG))
		}
	}
	return conns
}
