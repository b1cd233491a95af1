// Package vrouter is about the virtual routers of a group on one host. It decides what follows from the routers that are heard,
// to whom this host sends adverts, and from which address.
package vrouter

import (
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vrrpcompat"
)

// A VRouter is one virtual router of a group on this host, together with the part that judges other routers: a Gate in a cluster,
// or a Router with election: vrrp. A group is held only if all of its virtual routers allow it. Everything else that they want,
// such as adverts and addresses, the group does for all of them together.
type VRouter struct {
	core.VirtualRouter
	CreatedAt election.Instant
	Addrs     []vipctl.Address          // the addresses of this virtual router
	Gate      *vrrpcompat.Gate          // in a cluster
	Router    *vrrpcompat.Router        // with election: vrrp
	Peers     []netip.Addr              // the hosts that get its adverts; the zero address stands for the multicast group
	Source    map[netip.Addr]netip.Addr // by peer, the source address of its adverts; empty if it can send none
	// Heard is true if a router outside the cluster was heard to answer for the addresses. If that one also answers a probe of
	// the LAN, this is no address conflict.
	ExternalSeen     bool
	ConflictingOwner netip.Addr // a router that claims to own the addresses (priority 255), as this one does
}

// Step takes an event, and returns what follows for this virtual router.
func (s *VRouter) Step(now election.Instant, ev vrrpcompat.Event) []vrrpcompat.Effect {
	if s.Router != nil {
		return s.Router.Step(now, ev)
	}
	return s.Gate.Step(now, ev)
}

// Wake returns when the next Tick is due, or zero if none is.
func (s *VRouter) NextWakeup() (at election.Instant) {
	var ok bool
	if s.Router != nil {
		at, ok = s.Router.Wake()
	} else {
		at, ok = s.Gate.Wake()
	}
	if !ok {
		return 0
	}
	return at
}

// longestListen is the longest time for which a group that no node of the cluster has held is put off.
const maxListenTime = 3 * time.Second

// ListenFor returns how long to listen before a node takes an address that this cluster may never have held. If a router is
// already Active for it, one of its adverts comes in that time.
func ListenDuration(interval time.Duration) time.Duration {
	return min(interval+interval/10, maxListenTime)
}

// Shown returns the source address that a status names for this virtual router. It is the one for the first peer that can be
// reached, or the zero address if there is none.
func (s *VRouter) PrimarySource() netip.Addr {
	for _, peer := range s.Peers {
		if a := s.Source[peer]; a.IsValid() {
			return a
		}
	}
	return netip.Addr{}
}

// Self returns the address by which the sender of an advert knows this router. It decides between two routers of equal priority,
// and also shows that an advert is our own one which came back. If this router cannot send adverts to a peer, that peer does not
// know of it. Then Self returns an address that is lower than any other, so that the peer wins (vrrpcompat.Received).
func (s *VRouter) LocalAddrFor(from netip.Addr) netip.Addr {
	from = from.WithZone("")
	for _, a := range s.Source {
		if a == from {
			return a
		}
	}
	switch a := s.Source[from]; {
	case !s.Peers[0].IsValid():
		return s.Source[netip.Addr{}]
	case a.IsValid():
		return a
	case from.Is4():
		return netip.IPv4Unspecified()
	}
	return netip.IPv6Unspecified()
}

// Status describes the virtual router. A Router that waits for the others of its group is shown as Backup, because that is what
// other hosts see.
func (s *VRouter) Status(held bool, priority uint8) core.RouterStatus {
	out := core.RouterStatus{Link: s.Link, Family: s.Family.String(), VRID: uint8(s.VRID), State: vrrpcompat.Backup.String(), Priority: priority}
	if a := s.PrimarySource(); a.IsValid() {
		out.Source = a.String()
	}
	switch {
	case held:
		out.State = vrrpcompat.Active.String()
	case len(s.Source) == 0, s.Router != nil && s.Router.State() == vrrpcompat.Initialize:
		out.State = vrrpcompat.Initialize.String()
	}
	if s.Gate != nil {
		if r, ok := s.Gate.Outranked(); ok {
			out.Outranked = &core.RivalStatus{From: r.From.String(), Priority: uint8(r.Priority)}
			out.Alarm = held
		}
	}
	return out
}
