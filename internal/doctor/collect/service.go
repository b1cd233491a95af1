package collect

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/traffic"
)

const (
	// maxClientsPerPort keeps one busy port from filling the sample of clients.
	maxClientsPerPort = 16
	// maxRouteLookups limits the search for clients behind a gateway.
	maxRouteLookups = 4 * doctor.MaxClients
)

// DescribeService returns this host's listeners, and the clients of those vips that it holds. It sends
// nothing, and takes about doctor.ServiceQueryTime at most.
func DescribeService(k *kernel.Kernel, vips []netip.Addr) (*doctor.Service, error) {
	deadline := time.Now().Add(doctor.ServiceQueryTime)
	h, err := readHostView(k)
	if err != nil {
		return nil, fmt.Errorf("read the addresses and routing rules: %w", err)
	}
	listeners, err := h.listeners(vips, deadline)
	if err != nil {
		return nil, err
	}
	sample := newClientSample(k, listeners)
	if held := slicesx.Filter(vips, func(vip netip.Addr) bool { return h.local[vip] }); len(held) > 0 {
		// The connections are only a sample, so those that were read before an error are enough.
		_ = traffic.RecentConnections(k, held, time.Until(deadline), sample.add)
	}
	sourceRouted := slicesx.Filter(vips, func(vip netip.Addr) bool { return anyContains(h.ruleSources, vip) })
	s := &doctor.Service{
		Listeners:    slices.SortedFunc(maps.Keys(listeners), netip.AddrPort.Compare),
		Used:         slices.SortedFunc(maps.Keys(sample.perPort), netip.AddrPort.Compare),
		Clients:      sample.clients,
		Addresses:    h.ownAddresses(vips),
		SourceRouted: sourceRouted,
	}
	for _, client := range []netip.Addr{remoteClient4, remoteClient6} {
		if _, err := k.Netlink().RouteGet(client.AsSlice()); err == nil {
			s.DefaultRoutes = append(s.DefaultRoutes, doctor.Wildcard(client))
		}
	}
	return s, nil
}

// listeners returns the host's listeners. An incomplete list is an error, because it would make a standby
// seem to lack a listener.
func (h *hostView) listeners(vips []netip.Addr, deadline time.Time) (doctor.ListenerSet, error) {
	found := doctor.ListenerSet{}
	addrs := slices.AppendSeq(slices.Clone(vips), maps.Keys(h.local))
	err := traffic.Listeners(h.kernel, addrs, deadline, func(l netip.AddrPort) {
		if l.Port() < doctor.FirstDynamicPort && len(found) <= doctor.MaxEndpoints {
			found[l] = true
		}
	})
	switch {
	case err != nil:
		return nil, fmt.Errorf("list the TCP listeners: %w", err)
	case len(found) > doctor.MaxEndpoints:
		return nil, fmt.Errorf("the host has more than %d TCP listeners", doctor.MaxEndpoints)
	}
	return found, nil
}

// OwnSubnets returns the host's global addresses other than the vips, with their prefix lengths.
func OwnSubnets(k *kernel.Kernel, vips []netip.Addr) ([]netip.Prefix, error) {
	h, err := readHostView(k)
	if err != nil {
		return nil, err
	}
	return slices.Concat(slices.Collect(maps.Values(h.ownAddresses(vips)))...), nil
}

// ownAddresses returns the value of doctor.Service.Addresses. The addresses of an interface are in the
// kernel's order, in which a primary address precedes its secondaries.
func (h *hostView) ownAddresses(vips []netip.Addr) map[int][]netip.Prefix {
	isVIP := slicesx.Set(vips)
	own := map[int][]netip.Prefix{}
	total := 0
	for _, index := range slices.Sorted(maps.Keys(h.prefixes)) {
		for _, p := range h.prefixes[index] {
			if p.Addr().IsGlobalUnicast() && !isVIP[p.Addr()] && total < doctor.MaxEndpoints {
				own[index] = append(own[index], p)
				total++
			}
		}
	}
	return own
}

// A clientSample records which ports have clients, and some of the clients behind a gateway. One
// client stands for the others in its /24 or /64.
type clientSample struct {
	kernel    *kernel.Kernel
	listeners doctor.ListenerSet
	clients   []doctor.Client
	perPort   map[netip.AddrPort]int // the number of entries in clients; has a key for each used port
	seen      map[clientNetwork]bool
	gateways  map[netip.Prefix]netip.Addr // the results of route lookups
}

type clientNetwork struct {
	network netip.Prefix
	of      netip.AddrPort
}

func newClientSample(k *kernel.Kernel, listeners doctor.ListenerSet) *clientSample {
	return &clientSample{
		kernel:    k,
		listeners: listeners,
		perPort:   map[netip.AddrPort]int{},
		seen:      map[clientNetwork]bool{},
		gateways:  map[netip.Prefix]netip.Addr{},
	}
}

func (s *clientSample) add(c traffic.Conn) {
	n, isKnown := s.perPort[c.Own]
	// Without a listener, the connection is an outgoing one, or is served by NAT rules alone.
	if !s.listeners.Accepts(c.Own) || !isKnown && len(s.perPort) == doctor.MaxEndpoints {
		return
	}
	s.perPort[c.Own] = n
	client := c.Peer.Addr()
	key := clientNetwork{networkOf(client), c.Own}
	if n == maxClientsPerPort || len(s.clients) == doctor.MaxClients || s.seen[key] {
		return
	}
	gateway, ok := s.gateways[key.network]
	if !ok && len(s.gateways) < maxRouteLookups {
		gateway = gatewayTo(s.kernel, client)
		s.gateways[key.network] = gateway
	}
	if gateway.IsValid() {
		s.seen[key] = true
		s.perPort[c.Own]++
		s.clients = append(s.clients, doctor.Client{Address: client, Of: c.Own, Gateway: gateway})
	}
}

func networkOf(client netip.Addr) netip.Prefix {
	if client.Is4() {
		return netip.PrefixFrom(client, 24).Masked()
	}
	return netip.PrefixFrom(client, 64).Masked()
}

// gatewayTo returns the gateway through which this host reaches a client, or the zero value if there is
// none.
func gatewayTo(k *kernel.Kernel, client netip.Addr) netip.Addr {
	routes, err := k.Netlink().RouteGet(client.AsSlice())
	if err != nil || len(routes) == 0 {
		return netip.Addr{}
	}
	raw := routes[0].Gw
	if via, ok := routes[0].Via.(*netlink.Via); ok { // an IPv6 gateway of an IPv4 route
		raw = via.Addr
	}
	gateway, _ := netip.AddrFromSlice(raw)
	return gateway.Unmap()
}

// UnroutedClients returns those of the clients to which this host has no route, or a route that discards
// packets.
func UnroutedClients(k *kernel.Kernel, clients []netip.Addr) (unrouted []netip.Addr, err error) {
	for _, client := range clients {
		_, err := k.Netlink().RouteGet(client.AsSlice())
		switch {
		case errors.Is(err, unix.ENETUNREACH), isDiscarded(err):
			unrouted = append(unrouted, client)
		case err != nil:
			return nil, fmt.Errorf("look up the route to a client: %w", err)
		}
	}
	return unrouted, nil
}
