package vrrpcompat

import (
	"encoding/binary"
	"net/netip"
)

// Meta has what the receiver of a packet knows about it besides the VRRP message.
type Meta struct {
	// Source and Destination are the addresses in the IP header. Zones are ignored.
	Source, Destination netip.Addr
	// HopLimit is the TTL or hop limit at arrival, 0 to 255. A receiver that does not know it leaves 0, and then every advert is
	// refused.
	HopLimit int
	// Unicast has the hop limits with which an advert is accepted that was sent to one of our own addresses. If it is zero, none
	// is accepted.
	Unicast Hops
}

// Hops is a range of TTLs or hop limits, including both ends. The zero value admits none, {255, 255} only packets from the same
// link, and {1, 255} all packets.
type Hops struct{ Min, Max uint8 }

// admits reports whether a packet that arrived with the hop limit is in the range.
func (h Hops) contains(limit int) bool {
	return h != Hops{} && int(h.Min) <= limit && limit <= int(h.Max) && limit > 0
}

// Decode reads one advert from b. That has to be the payload of one whole IP packet, with the length from the IP header, so that
// Ethernet padding is not part of it. Any byte too many is an error. The virtual addresses are appended to into[:0]. Nothing is
// allocated if that has room, and the result shares the storage of into, but not that of b.
//
// An error is always a *Reject with the reason (RFC 9568, section 7.1; RFC 3768, section 7.1), and then the advert is zero.
// Reserved bits are ignored, and so is authentication data if the type says that there is none. For version 3 over IPv4 every
// form of checksum is accepted, and Decode returns the one that was right. If both PseudoHeader and Plain are right, as for about
// one pair of addresses in 65,535, it returns PseudoHeader. For IPv6 it always returns that, and for version 2 Plain.
//
// Decode does not know the configuration. Virtual.Refuse decides whether an advert concerns a virtual router of ours and agrees
// with it.
func Decode(b []byte, m Meta, into []netip.Addr) (Advert, Checksum, error) {
	m.Source, m.Destination = m.Source.WithZone(""), m.Destination.WithZone("")
	if err := checkEnvelope(b, &m); err != nil {
		return Advert{}, 0, err
	}
	a := Advert{Version: Version(b[0] >> 4), VRID: VRID(b[1]), Priority: Priority(b[2])}
	size := FamilyOf(m.Source).addrLen()
	end, err := checkLength(b, a.Version, size)
	if err != nil {
		return Advert{}, 0, err
	}
	sum, err := verifyChecksum(b, a.Version, &m)
	if err != nil {
		return Advert{}, 0, err
	}
	if a.Version == V2 {
		a.Interval, a.Auth.Type = Centis(b[5])*centisPerSecond, AuthType(b[4])
		if a.Auth.Type != AuthNone {
			copy(a.Auth.Data[:], b[end:])
		}
	} else {
		a.Interval = Centis(binary.BigEndian.Uint16(b[4:])) & MaxCentis
	}
	if err := checkFields(b, &a); err != nil {
		return Advert{}, 0, err
	}
	a.Addresses = into[:0]
	for i := HeaderLen; i < end; i += size {
		addr, _ := netip.AddrFromSlice(b[i : i+size]) // that is the length of one
		a.Addresses = append(a.Addresses, addr)
	}
	return a, sum, nil
}

// refusal returns the error for a message. It is an error and not a *Reject, so that nil stays nil for the callers.
func newReject(message []byte, reason Reason, got, want int) error {
	r := &Reject{Reason: reason, Got: got, Want: want}
	if len(message) > 1 {
		r.VRID = VRID(message[1])
	}
	return r
}

// checkEnvelope checks what has to be right before the fields of the message mean anything. If it returns nil, b has a whole
// header, and its version exists for the family.
func checkEnvelope(b []byte, m *Meta) error {
	family := FamilyOf(m.Source)
	if family == 0 || family != FamilyOf(m.Destination) {
		return newReject(b, ReasonFamilyMismatch, int(FamilyOf(m.Destination)), int(family))
	}
	if m.Destination == family.Group() {
		if m.HopLimit != HopLimit {
			return newReject(b, ReasonHopLimit, m.HopLimit, HopLimit)
		}
	} else {
		if m.Unicast == (Hops{}) || m.Destination.IsMulticast() || m.Destination == broadcast {
			return newReject(b, ReasonNotMulticast, 0, 0)
		}
		if !m.Unicast.contains(m.HopLimit) {
			return newReject(b, ReasonHopLimit, m.HopLimit, int(m.Unicast.Min))
		}
	}
	switch {
	case len(b) < HeaderLen:
		return newReject(b, ReasonTooShort, len(b), HeaderLen)
	case isCARP(b):
		return newReject(b, ReasonCARP, int(b[0]>>4), int(V3))
	case !Version(b[0] >> 4).supports(family):
		return newReject(b, ReasonVersion, int(b[0]>>4), int(V3))
	case b[0]&0x0f != typeAdvertisement:
		return newReject(b, ReasonType, int(b[0]&0x0f), typeAdvertisement)
	}
	return nil
}

var broadcast = netip.AddrFrom4([4]byte{255, 255, 255, 255})

// checkLength compares the length with the address count, and returns where the addresses end.
func checkLength(b []byte, v Version, size int) (end int, err error) {
	count := int(b[3])
	if count == 0 {
		return 0, newReject(b, ReasonNoAddresses, 0, 1)
	}
	end = HeaderLen + count*size
	want := end + v.trailerLen()
	switch {
	case len(b) == want:
		return end, nil
	case len(b) == want+hmacLen && b[want] == hmacType:
		return 0, newReject(b, ReasonHMACTrailer, len(b), want)
	}
	return 0, newReject(b, ReasonLength, len(b), want)
}

// What keepalived 2.4 puts behind a packet with auth_hmac: 28 bytes that begin with a type.
const (
	hmacLen  = 28
	hmacType = 1
)

// checkFields checks the fields of an advert whose checksum was right.
func checkFields(b []byte, a *Advert) error {
	switch {
	case a.VRID == 0:
		return newReject(b, ReasonVRIDZero, 0, 1)
	case a.Auth.Type > AuthAH:
		return newReject(b, ReasonAuthType, int(a.Auth.Type), int(AuthNone))
	case a.Interval == 0:
		return newReject(b, ReasonIntervalZero, 0, 1)
	}
	return nil
}
