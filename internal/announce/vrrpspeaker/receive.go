package vrrpspeaker

import (
	"errors"
	"net"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/vrrpcompat"
	"github.com/quorate/quorate/vrrpcompat/wire"
)

// resultAccepted is the result label of a valid advert.
const resultAccepted = "accepted"

// A resultCounter counts the received packets that had the same result (accepted, or one reason for
// refusal). For a refusal it also keeps the latest packet.
type resultCounter struct {
	count uint64
	last  packetResult
}

// A packetResult describes one received packet and the outcome of processing it.
type packetResult struct {
	result  string
	err     error // nil if the packet was accepted
	quiet   bool  // the refusal is expected and is not logged
	key     routerKey
	from    netip.Addr
	mac     net.HardwareAddr
	arrival election.Instant

	// Group of the matching virtual router; empty if none matches or the packet was refused.
	group        string
	matchedGroup string // like group, but also set for refused packets
	advert       vrrpcompat.Advert
	forward      bool // the advert must be posted to the agent
	detectResult vrrpcompat.DetectResult
	checksum     vrrpcompat.Checksum
}

// handlePacket processes one received packet. It is called from one goroutine per interface and
// family. To keep up with floods, it never blocks and rate-limits its logging.
func (s *Speaker) handlePacket(p *wire.Packet) {
	if doctor.IsProtocolTest(p.Payload) {
		return // a test packet from `quorate doctor`, not an advert from a router
	}
	res := s.processPacket(p)
	if s.cfg.OnAdvert != nil && res.matchedGroup != "" && res.advert.VRID != 0 {
		s.cfg.OnAdvert(res.matchedGroup, res.from, res.advert)
	}
	if res.forward {
		s.cfg.Post(core.AdvertReceived{Group: res.group, Link: p.Device, From: res.from, Advert: res.advert})
	}
	s.logResult(res)
}

// processPacket validates and records the packet while holding s.mu, and returns the outcome.
func (s *Speaker) processPacket(p *wire.Packet) packetResult {
	s.mu.Lock()
	defer s.mu.Unlock()
	res := packetResult{
		key:     routerKey{port{p.Device, p.Family}, p.VRID()},
		from:    p.Source,
		mac:     p.MAC,
		arrival: p.Arrival,
	}
	delete(s.silentSince, res.key)
	router := s.routers[res.key]
	s.validatePacket(p, router, &res)
	s.countResult(res)
	s.adverts.Received(uint8(res.key.vrid), router != nil, res.result)
	if router != nil {
		res.matchedGroup = router.group
	}
	if res.err != nil || router == nil {
		return res
	}
	res.group = router.group
	s.learnChecksum(router, &res)
	if router.limiter.allow(res.arrival, res.from, res.advert) {
		res.forward = true
		res.advert.Addresses = slices.Clone(res.advert.Addresses) // the original aliases s.scratch
	}
	return res
}

// validatePacket decodes the packet and checks it against router, which is nil if no local virtual
// router matches. It stores the outcome in res and in the neighbour table.
func (s *Speaker) validatePacket(p *wire.Packet, router *virtualRouter, res *packetResult) {
	var peers []wire.Peer
	if router != nil {
		peers = router.peers
	}
	meta, reason := p.Admit(peers)
	if reason != 0 {
		res.result = reason.String()
		res.err = errors.New(wireReasonText[reason])
		res.quiet = reason == wire.ReasonOwnPacket
		s.recordRefusedSender(p, reason)
		return
	}
	origin := packetOrigin(p)
	a, sum, err := vrrpcompat.Decode(p.Payload, meta, s.scratch)
	if reject, ok := errors.AsType[*vrrpcompat.Reject](err); ok {
		s.neighbours.RecordMalformed(res.arrival, origin, reject, p.Payload)
		res.result = reject.Reason.String()
		res.err = reject
		return
	}
	var reject *vrrpcompat.Reject
	if router == nil {
		reject = &vrrpcompat.Reject{Reason: vrrpcompat.ReasonVRIDUnknown, VRID: a.VRID, Got: int(a.VRID)}
	} else {
		reject = router.virtual.CheckAdvert(a, p.Source, s.matchOwnSource(res.key.port, router, p.Source))
	}
	s.neighbours.RecordAdvert(res.arrival, origin, a, sum, reject)
	res.result = resultAccepted
	res.advert = a
	res.checksum = sum
	if reject != nil {
		res.result = reject.Reason.String()
		res.err = reject
		res.quiet = router == nil
	}
}

// recordRefusedSender adds the sender of a packet that was refused before decoding to the neighbour
// table, so that operators can still find it.
func (s *Speaker) recordRefusedSender(p *wire.Packet, reason wire.Reason) {
	reject := &vrrpcompat.Reject{VRID: p.VRID()}
	switch reason {
	case wire.ReasonAH:
		reject.Reason = vrrpcompat.ReasonAuthType
		reject.Got = int(vrrpcompat.AuthAH)
	case wire.ReasonUnicast, wire.ReasonNotPeer:
		reject.Reason = vrrpcompat.ReasonNotMulticast
	default:
		return
	}
	a, sum, err := vrrpcompat.Decode(p.Payload, p.Meta(vrrpcompat.HopLimitRange{Min: 1, Max: vrrpcompat.HopLimit}),
		s.scratch)
	if err == nil {
		s.neighbours.RecordAdvert(p.Arrival, packetOrigin(p), a, sum, reject)
	}
}

func packetOrigin(p *wire.Packet) vrrpcompat.Origin {
	return vrrpcompat.Origin{Interface: p.Device, From: p.Source, MAC: p.MAC}
}

// wireReasonText holds a human-readable explanation for each wire.Reason.
var wireReasonText = map[wire.Reason]string{
	wire.ReasonIPHeader:    "its IP header is invalid",
	wire.ReasonFragment:    "it is an IP fragment, and adverts are never fragmented",
	wire.ReasonOversize:    "it is longer than any advert",
	wire.ReasonDestination: "it is addressed neither to the VRRP multicast group nor to this host",
	wire.ReasonOwnPacket:   "the network looped this node's own packet back",
	wire.ReasonSpoofed:     "it has this host's source address but another host's MAC address: the address is duplicated or spoofed",
	wire.ReasonAH: "it uses an IPsec authentication header, which is not supported; remove auth_type AH " +
		"from the sender's configuration",
	wire.ReasonMulticast: "it was sent by multicast, but the virtual router has unicast peers: configure unicast " +
		"on both routers or on neither",
	wire.ReasonUnicast: "it was sent by unicast, but the virtual router has no unicast peers: configure unicast " +
		"on both routers or on neither",
	wire.ReasonNotPeer: "its sender is not among the virtual router's unicast peers: add it to vrrp.unicast",
}

// countResult counts the packet under its result. The caller must hold s.mu.
func (s *Speaker) countResult(res packetResult) {
	c := s.results[res.result]
	if c == nil {
		c = &resultCounter{}
		s.results[res.result] = c
	}
	c.count++
	if res.err == nil {
		return
	}
	mac := append(c.last.mac[:0], res.mac...)
	c.last = res
	c.last.mac = mac
	c.last.advert = vrrpcompat.Advert{}
}

// learnChecksum records which variant of the VRRP checksum an external router uses. A backup router is
// silent, so a node that has restarted can learn the variant only from the owner. The caller must hold
// s.mu.
func (s *Speaker) learnChecksum(r *virtualRouter, res *packetResult) {
	isV3OverIPv4 := res.advert.Version == vrrpcompat.V3 && res.key.family == vrrpcompat.IPv4
	if r.vrrp.Checksum != fsm.ChecksumAuto || !isV3OverIPv4 {
		return
	}
	if s.clusterSources[res.from] {
		if len(r.peers) == 0 { // a unicast advert says nothing about the variant for other peers
			r.ownerChecksum = res.checksum
		}
		return
	}
	if d := r.detector(res.from); d != nil {
		res.detectResult = d.Learn(res.arrival, res.from, res.checksum)
	}
}

// logResult logs refused adverts and checksum changes, subject to a rate limit.
func (s *Speaker) logResult(res packetResult) {
	switch {
	case res.err != nil && !res.quiet && s.logLimit.Allow(res.result):
		s.log.Warn("rejected VRRP advert",
			"link", res.key.link, "vrid", uint8(res.key.vrid), "source", res.from, "mac", res.mac.String(),
			"reason", res.result, "error", res.err)
	case res.detectResult == vrrpcompat.DetectSwitched && s.logLimit.Allow("learned "+res.group+res.key.link):
		s.log.Info("switched to the VRRP checksum variant of a router outside the cluster",
			"group", res.group, "link", res.key.link, "vrid", uint8(res.key.vrid),
			"checksum", res.checksum.String(), "of", res.from)
	case res.detectResult == vrrpcompat.DetectConflict && s.logLimit.Allow("conflict "+res.group+res.key.link):
		s.log.Warn("VRRP routers outside the cluster use incompatible checksum variants; configure the same variant on all of them",
			"group", res.group, "link", res.key.link, "vrid", uint8(res.key.vrid), "source", res.from,
			"checksum", res.checksum.String())
	}
}

// Counts returns the cumulative number of packets for each result.
func (s *Speaker) Counts() map[string]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make(map[string]uint64, len(s.results))
	for result, c := range s.results {
		out[result] = c.count
	}
	return out
}
