package sim

import (
	"slices"
	"time"

	"github.com/quorate/quorate/internal/paths/pathstate"
	"github.com/quorate/quorate/vipctl/hello"
)

// This file decides what the nodes can know about an outage in which a host holds the VIP, but the
// client gets no reply. Each case in which they cannot know has a row in
// docs/maintainers/availability.md.

const (
	// pairingTime is enough for two hosts to list each other in their hellos.
	pairingTime = 2*hello.Interval + hello.MaxEarlySend
	// majorityDetectionTime is enough for a node to conclude that it has no majority on a network
	// while another host has one.
	majorityDetectionTime = 3 * time.Second
)

// assessOutage reports whether the VIP is down although the nodes could bring it up, and how long
// they may need to notice that.
func (o *availabilityOracle) assessOutage(g *watchedGroup) (noticeTime time.Duration, isAvoidable bool) {
	if g.downFor == 0 {
		return 0, false
	}
	servers := o.servers(g)
	holder := o.Holder(g.addr)
	switch {
	case len(servers) == 0:
		return 0, false
	case holder == nil || !holder.hasCarrier(g.link):
		return 0, true
	case o.cutOffHolder(g) == nil: // the router has missed the announcements
		return lanDetectionTime, o.canNoticeRepair(g.link, holder)
	}
	isReplacement := func(h *host) bool {
		isNoWorse := !o.failsCheck(h) || o.failsCheck(holder)
		return isNoWorse && o.majorityShowsCutOff(g.link, holder, h)
	}
	if slices.ContainsFunc(servers, isReplacement) {
		return majorityDetectionTime, true
	}
	// A failing host does not report whether it reaches the LAN.
	return lanDetectionTime, slices.ContainsFunc(servers, o.isHealthy) && o.hellosShowCutOff(g.link, holder)
}

// canKnowOfOutage reports whether h has had the time and the evidence to learn that the VIP is down.
func (o *availabilityOracle) canKnowOfOutage(g *watchedGroup, h *host) bool {
	learningTime := 2*o.env.Leases[0] + o.longestDelay()
	if o.Holder(g.addr) == nil {
		return g.unheldFor > learningTime
	}
	holder := o.cutOffHolder(g)
	if holder == nil || g.downFor <= lanDetectionTime+learningTime {
		return false
	}
	if o.isBehindExtremeLoss(holder) {
		return false
	}
	// A node reports one reason for each group, and a failing health check takes precedence.
	isReported := !o.failsCheck(holder) && o.faults.isLossFree(h.i, holder.i)
	return !o.isCutOffUnknowingly(g.link, holder) && (h == holder || isReported)
}

// isBehindExtremeLoss reports whether every path of h is cut or has stallingLoss, in either direction.
// Retransmissions can keep the lease of such a host. But a report of another host's majority counts only
// if it echoes a recent datagram of h, so few reports do.
func (o *availabilityOracle) isBehindExtremeLoss(h *host) bool {
	return !slices.ContainsFunc(o.hosts, func(v *host) bool { return v != h && o.faults.passesTCP(h.i, v.i) })
}

// isCutOffUnknowingly reports whether h, which may be nil, is cut off from the client without any
// evidence of that.
func (o *availabilityOracle) isCutOffUnknowingly(link string, h *host) bool {
	if h == nil || o.reachesRouter(link, ipLayer, h) {
		return false
	}
	return !o.anyMajorityShowsCutOff(link, h) && !o.hellosShowCutOff(link, h)
}

// cutOffHolder returns the host that holds the VIP if no packets pass between it and the client.
func (o *availabilityOracle) cutOffHolder(g *watchedGroup) *host {
	if h := o.Holder(g.addr); h != nil && !o.reachesRouter(g.link, ipLayer, h) {
		return h
	}
	return nil
}

func (o *availabilityOracle) failsCheck(h *host) bool { return o.faults.hosts[h.i].failingCheck }

// majorityShowsCutOff reports whether a client LAN is one of the cluster's networks, on which another
// host has a majority. A host that is cut off from the client has none there.
func (o *availabilityOracle) majorityShowsCutOff(link string, cutOff, other *host) bool {
	path, isNetwork := o.env.Networks.pathOf(link)
	if !isNetwork || path == pathstate.Second && !cutOff.hasSecondNetwork() {
		return false
	}
	return other != cutOff && o.hasMajorityOn(path, other)
}

// anyMajorityShowsCutOff reports whether majorityShowsCutOff holds for any other host.
func (o *availabilityOracle) anyMajorityShowsCutOff(link string, cutOff *host) bool {
	return slices.ContainsFunc(o.members(), func(h *host) bool { return o.majorityShowsCutOff(link, cutOff, h) })
}

// hasMajorityOn reports whether h has a loss-free two-way path to another voter on one network.
func (o *availabilityOracle) hasMajorityOn(path pathstate.Path, h *host) bool {
	return slices.ContainsFunc(o.hosts, func(v *host) bool {
		isFaultless := !o.faultBetween(&o.injected, path, h, v).affectsEitherWay(h.i, v.i)
		return v != h && slices.Contains(h.pathsTo(v), path) && isFaultless && o.canExchangeRenewals(h, v)
	})
}

// canExchangeRenewals reports whether two hosts have a loss-free path, and both send renewals. A daemon
// sends none until a leader has given it the cluster's state, which a hung disk can prevent.
func (o *availabilityOracle) canExchangeRenewals(a, b *host) bool {
	return o.injected.isLossFree(a.i, b.i) && o.state(a).Formed() && o.state(b).Formed()
}

// hellosShowCutOff reports whether a host gets no reply at all on a client LAN, and is in contact with
// another host that does. One of the two must have exchanged hellos before, which proves that the LAN
// passes them.
func (o *availabilityOracle) hellosShowCutOff(link string, cutOff *host) bool {
	if o.reachesRouter(link, linkLayer, cutOff) || o.hasLocalNeighbor(link, cutOff.i) {
		return false
	}
	return slices.ContainsFunc(o.members(), func(h *host) bool {
		pairedFor := o.pairedFor[linkIndex(link)]
		wasPaired := max(pairedFor[h.i], pairedFor[cutOff.i]) >= pairingTime
		return h != cutOff && o.getsReplies(link, h) && wasPaired && o.faults.isLossFree(h.i, cutOff.i) &&
			o.canExchangeRenewals(h, cutOff)
	})
}

// getsReplies reports whether a neighbor or another host replies to h on a client LAN.
func (o *availabilityOracle) getsReplies(link string, h *host) bool {
	hasNeighbor := o.lanOf(link).hasNeighbor && o.passesAllFrames(link, h.i, neighborIndex)
	return hasNeighbor || o.exchangesHellos(link, h)
}

// seemsCutOff reports whether h gets no reply of any kind on a LAN that passes hellos. A host that
// reaches the client cannot tell that from a fault of its own.
func (o *availabilityOracle) seemsCutOff(link string, h *host) bool {
	path, isNetwork := o.env.Networks.pathOf(link)
	// A majority replaces the hellos only while a path is down, which takes two hosts with both networks.
	lacksPaths := func(m *host) bool { return !m.hasSecondNetwork() }
	seesMajority := isNetwork && !slices.ContainsFunc(o.members(), lacksPaths) && o.hasMajorityOn(path, h)
	return !o.lanOf(link).dropsHellos && !o.getsReplies(link, h) && !seesMajority
}

// canNoticeRepair reports whether h has a peer on a client LAN, whose hellos or renewals show that the
// LAN works again.
func (o *availabilityOracle) canNoticeRepair(link string, h *host) bool {
	path, isNetwork := o.env.Networks.pathOf(link)
	return o.exchangesHellos(link, h) || isNetwork && o.hasMajorityOn(path, h)
}

// exchangesHellos reports whether all hellos pass between h and another running host.
func (o *availabilityOracle) exchangesHellos(link string, h *host) bool {
	return !o.lanOf(link).dropsHellos && slices.ContainsFunc(o.members(), func(peer *host) bool {
		return peer != h && peer.alive && o.passesAllFrames(link, h.i, peer.i)
	})
}

// passesAllFrames reports whether a client LAN has no fault below the IP layer between two hosts.
func (o *availabilityOracle) passesAllFrames(link string, a, b int) bool {
	f := o.lanFault(link)
	hasCarrier := !o.lacksCarrier(link, a) && !o.lacksCarrier(link, b)
	return hasCarrier && (f.kind == networkFiltered || !f.affectsEitherWay(a, b))
}

// trackPairing updates pairedFor after the time d has passed.
func (o *availabilityOracle) trackPairing(d time.Duration) {
	for l, link := range clientLinks {
		for _, h := range o.members() {
			switch pairedFor := &o.pairedFor[l][h.i]; {
			case !h.alive || !h.hasCarrier(link):
				*pairedFor = 0
			case *pairedFor >= pairingTime:
			case o.exchangesHellos(link, h):
				*pairedFor += d
			default:
				*pairedFor = 0
			}
		}
	}
}
