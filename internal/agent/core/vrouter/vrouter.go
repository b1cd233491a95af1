// Package vrouter manages the VRRP virtual routers of a group on one host. It decides whether the
// adverts of other routers allow this host to hold the group, and tracks the destinations and
// source addresses of this host's adverts.
package vrouter

import (
	"net/netip"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vrrpcompat"
)

// A VRouter is one VRRP virtual router of a group on this host. It includes the state machine that
// reacts to other routers' adverts: a vrrpcompat.YieldGate in a cluster, or a vrrpcompat.Router
// with "election: vrrp". The host serves a group only if all of the group's virtual routers allow
// it, and sends adverts and installs addresses for all of them together.
type VRouter struct {
	core.VirtualRouter
	CreatedAt election.Instant
	Addrs     []vipctl.Address      // VIPs of this virtual router
	Gate      *vrrpcompat.YieldGate // set in a cluster
	Router    *vrrpcompat.Router    // set with election: vrrp
	// Advert destinations; the zero address is the multicast group.
	Peers  []netip.Addr
	Source map[netip.Addr]netip.Addr // advert source address by peer; empty if none can be sent
	externalRecord
	// listenUntil ends the period in which this node listens for an external router that is already
	// Active. It is zero until adverts can be received.
	listenUntil      election.Instant
	ConflictingOwner netip.Addr // another router that also claims priority 255
}

// An externalRecord describes the adverts that external routers have sent for a virtual router.
type externalRecord struct {
	// ExternalSeen is true if an external router has advertised these VIPs. A reply from that
	// router to a probe is then not an address conflict.
	ExternalSeen bool
	// Until when an external router of any priority counts as Active; see recordExternalAdvert.
	externalActiveUntil election.Instant
	lastExternal        sentAdvert // the latest advert with a priority other than 0
	lastExternalAt      election.Instant
}

// justActiveIntervals is for how many of its intervals after its last advert a router counts as having
// just been Active. A backup takes over after at most four.
const justActiveIntervals = 5

// wasJustActive reports whether an external router is Active, or was so recently that a takeover now
// is a takeover from that router.
func (r *externalRecord) wasJustActive(now election.Instant) bool {
	return now.Sub(r.lastExternalAt) < justActiveIntervals*r.lastExternal.Interval.Duration()
}

// Step passes an event to the virtual router's state machine (a Gate or a Router), and returns the
// actions that it requests.
func (vr *VRouter) Step(now election.Instant, ev vrrpcompat.Event) []vrrpcompat.Effect {
	if vr.Router != nil {
		return vr.Router.Step(now, ev)
	}
	return vr.Gate.Step(now, ev)
}

// recordExternalAdvert records that an external router is Active, or has resigned. The record outlasts
// one lost advert. It expires before a router that has stepped down since would take over again.
func (vr *VRouter) recordExternalAdvert(now election.Instant, a sentAdvert) {
	if a.Priority == vrrpcompat.PriorityRelease {
		vr.externalActiveUntil = 0
		return
	}
	vr.lastExternal = a
	vr.lastExternalAt = now
	vr.externalActiveUntil = now.Add(a.Interval.Duration() * 5 / 2)
}

// NextWakeup returns when the next Tick is due, or zero if none is.
func (vr *VRouter) NextWakeup() (at election.Instant) {
	var ok bool
	if vr.Router != nil {
		at, ok = vr.Router.NextTick()
	} else {
		at, ok = vr.Gate.NextTick()
	}
	if !ok {
		return 0
	}
	return at
}

// PrimarySource returns the source address shown in the status: that for the first peer that has
// one, or the zero address if there is none.
func (vr *VRouter) PrimarySource() netip.Addr {
	for _, peer := range vr.Peers {
		if a := vr.Source[peer]; a.IsValid() {
			return a
		}
	}
	return netip.Addr{}
}

// LocalAddrFor returns this router's address as seen by the sender of an advert. The address is
// used to break priority ties, and to recognize this router's own adverts when they loop back. If
// this router cannot send adverts to that sender, LocalAddrFor returns the lowest possible address,
// so that the sender wins a tie (see vrrpcompat.AdvertReceived).
func (vr *VRouter) LocalAddrFor(from netip.Addr) netip.Addr {
	from = from.WithZone("")
	for _, a := range vr.Source {
		if a == from {
			return a
		}
	}
	switch a := vr.Source[from]; {
	case !vr.Peers[0].IsValid():
		return vr.Source[netip.Addr{}]
	case a.IsValid():
		return a
	case from.Is4():
		return netip.IPv4Unspecified()
	}
	return netip.IPv6Unspecified()
}

// Status returns the status of the virtual router. A Router that is waiting for the rest of its
// group is shown as Backup, because that is how other hosts see it.
func (vr *VRouter) Status(held bool, priority uint8) nodestatus.RouterStatus {
	out := nodestatus.RouterStatus{
		Link:     vr.Link,
		Family:   vr.Family.String(),
		VRID:     uint8(vr.VRID),
		State:    vrrpcompat.Backup.String(),
		Priority: priority,
	}
	if a := vr.PrimarySource(); a.IsValid() {
		out.Source = a.String()
	}
	switch {
	case held:
		out.State = vrrpcompat.Active.String()
	case len(vr.Source) == 0, vr.Router != nil && vr.Router.State() == vrrpcompat.Initialize:
		out.State = vrrpcompat.Initialize.String()
	}
	if vr.Gate != nil {
		if r, ok := vr.Gate.Outranked(); ok {
			out.Outranked = &nodestatus.RivalStatus{From: r.From.String(), Priority: uint8(r.Priority)}
			out.Alarm = held
		}
	}
	return out
}
