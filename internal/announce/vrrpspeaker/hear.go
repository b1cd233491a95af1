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

// accepted is the result of an advert that may be acted on.
const accepted = "accepted"

// A tally counts the packets with one result.
type tally struct {
	count uint64
	last  hearing
}

// A hearing is one packet, and what came of it.
type hearing struct {
	result string
	err    error // nil if it was accepted
	quiet  bool  // nothing is wrong, so the log says nothing
	key    routerKey
	from   netip.Addr
	mac    net.HardwareAddr
	at     election.Instant

	group  string // the group for whose virtual router it is; empty if it is for none of ours, or refused
	of     string // the same, but also there if it was refused
	advert vrrpcompat.Advert
	relay  bool // the agent has to know
	lesson vrrpcompat.Lesson
	form   vrrpcompat.Checksum
}

// hear takes one packet. One goroutine for each device and family calls it. It has to keep up with floods, so it never waits, and
// seldom writes to the log.
func (s *Speaker) hear(p *wire.Packet) {
	if doctor.IsProtocolTest(p.Payload) {
		return // the packet says nothing about any router
	}
	h := s.read(p)
	if s.cfg.Overheard != nil && h.of != "" && h.advert.VRID != 0 {
		s.cfg.Overheard(h.of, h.from, h.advert)
	}
	if h.relay {
		s.cfg.Post(core.AdvertHeard{Group: h.group, Link: p.Device, From: h.from, Advert: h.advert})
	}
	s.report(h)
}

// read notes the packet, and returns what came of it.
func (s *Speaker) read(p *wire.Packet) hearing {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := hearing{key: routerKey{port{p.Device, p.Family}, p.VRID()}, from: p.Source, mac: p.MAC, at: p.Arrival}
	router := s.routers[h.key]
	s.judge(p, router, &h)
	s.tally(h)
	s.adverts.Heard(uint8(h.key.vrid), router != nil, h.result)
	if router != nil {
		h.of = router.group
	}
	if h.err != nil || router == nil {
		return h
	}
	h.group = router.group
	s.learn(router, &h)
	if router.relay.pass(h.at, h.from, h.advert) {
		h.relay = true
		h.advert.Addresses = slices.Clone(h.advert.Addresses) // the others are in the scratch slice
	}
	return h
}

// judge decodes the packet, and compares it with the virtual router for which it is, if that is one of ours. Listening notes the
// result.
func (s *Speaker) judge(p *wire.Packet, router *served, h *hearing) {
	var peers []wire.Peer
	if router != nil {
		peers = router.peers
	}
	meta, why := p.Admit(peers)
	if why != 0 {
		h.result, h.err, h.quiet = why.String(), errors.New(whyNot[why]), why == wire.ReasonOwn
		s.noteRefused(p, why)
		return
	}
	origin := originOf(p)
	a, sum, err := vrrpcompat.Decode(p.Payload, meta, s.scratch)
	if reject, ok := errors.AsType[*vrrpcompat.Reject](err); ok {
		s.listening.Undecoded(h.at, origin, reject, p.Payload)
		h.result, h.err = reject.Reason.String(), reject
		return
	}
	var reject *vrrpcompat.Reject
	if router == nil {
		reject = &vrrpcompat.Reject{Reason: vrrpcompat.ReasonVRIDUnknown, VRID: a.VRID, Got: int(a.VRID)}
	} else {
		reject = router.virtual.Refuse(a, p.Source, s.own(h.key.port, router, p.Source))
	}
	s.listening.Heard(h.at, origin, a, sum, reject)
	h.result, h.advert, h.form = accepted, a, sum
	if reject != nil {
		h.result, h.err, h.quiet = reject.Reason.String(), reject, router == nil
	}
}

// noteRefused notes routers whose packets were refused before they were decoded, so that people who look for them find them.
func (s *Speaker) noteRefused(p *wire.Packet, why wire.Reason) {
	reject := &vrrpcompat.Reject{VRID: p.VRID()}
	switch why {
	case wire.ReasonAH:
		reject.Reason, reject.Got = vrrpcompat.ReasonAuthType, int(vrrpcompat.AuthAH)
	case wire.ReasonUnicast, wire.ReasonNotPeer:
		reject.Reason = vrrpcompat.ReasonNotMulticast
	default:
		return
	}
	a, sum, err := vrrpcompat.Decode(p.Payload, p.Meta(vrrpcompat.Hops{Min: 1, Max: vrrpcompat.HopLimit}), s.scratch)
	if err == nil {
		s.listening.Heard(p.Arrival, originOf(p), a, sum, reject)
	}
}

func originOf(p *wire.Packet) vrrpcompat.Origin {
	return vrrpcompat.Origin{Interface: p.Device, From: p.Source, MAC: p.MAC}
}

// whyNot explains what is wrong with a packet besides its VRRP message.
var whyNot = map[wire.Reason]string{
	wire.ReasonIPHeader:    "its IP header is damaged",
	wire.ReasonFragment:    "it is a fragment; no router fragments adverts",
	wire.ReasonOversize:    "it is longer than any advert",
	wire.ReasonDestination: "it was sent neither to the VRRP group nor to this host",
	wire.ReasonOwn:         "the network sent our own packet back",
	wire.ReasonSpoofed:     "it bears an address of this host and the hardware address of another: two hosts have one address, or somebody pretends",
	wire.ReasonAH:          "it is behind an IPsec authentication header, which is not spoken; take auth_type AH out of the sender's file",
	wire.ReasonMulticast:   "it was sent by multicast, and the virtual router has unicast peers: write unicast in both files, or in none",
	wire.ReasonUnicast:     "it was sent to this host alone, and the virtual router has no unicast peers: write unicast in both files, or in none",
	wire.ReasonNotPeer:     "its sender is not one of the virtual router's unicast peers: add it there",
}

// tally counts the packet. The caller holds s.mu.
func (s *Speaker) tally(h hearing) {
	t := s.heard[h.result]
	if t == nil {
		t = &tally{}
		s.heard[h.result] = t
	}
	t.count++
	if h.err == nil {
		return
	}
	mac := append(t.last.mac[:0], h.mac...)
	t.last = h
	t.last.mac, t.last.advert = mac, vrrpcompat.Advert{}
}

// learn notes which form of checksum a router outside uses. The cluster's other nodes do the same, so nothing is learned from
// them. The caller holds s.mu.
func (s *Speaker) learn(r *served, h *hearing) {
	if r.vrrp.Checksum != fsm.ChecksumAuto || h.advert.Version != vrrpcompat.V3 || h.key.family != vrrpcompat.IPv4 || s.insiders[h.from] {
		return
	}
	if m := r.mirror(h.from); m != nil {
		h.lesson = m.Learn(h.at, h.from, h.form)
	}
}

// report writes to the log what a person should know, but seldom.
func (s *Speaker) report(h hearing) {
	switch {
	case h.err != nil && !h.quiet && s.seldom.Allow(h.result):
		s.log.Warn("refused a VRRP advert", "link", h.key.link, "vrid", uint8(h.key.vrid), "source", h.from, "mac", h.mac.String(),
			"reason", h.result, "error", h.err)
	case h.lesson == vrrpcompat.LessonLearned && s.seldom.Allow("learned "+h.group+h.key.link):
		s.log.Info("adverts now have the checksum of a router outside", "group", h.group, "link", h.key.link, "vrid", uint8(h.key.vrid),
			"checksum", h.form.String(), "of", h.from)
	case h.lesson == vrrpcompat.LessonConflict && s.seldom.Allow("conflict "+h.group+h.key.link):
		s.log.Warn("routers outside use different checksums, and no form pleases both; write the same in all of them",
			"group", h.group, "link", h.key.link, "vrid", uint8(h.key.vrid), "source", h.from, "checksum", h.form.String())
	}
}

// Counts returns how many packets had each result so far.
func (s *Speaker) Counts() map[string]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make(map[string]uint64, len(s.heard))
	for result, t := range s.heard {
		out[result] = t.count
	}
	return out
}
