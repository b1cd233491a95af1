package vrrpcompat

import (
	"encoding/binary"
	"net/netip"
)

// PacketMeta holds the information from outside the VRRP message that Decode needs to validate a
// packet.
type PacketMeta struct {
	// Source and Destination are the addresses in the IP header. Zones are ignored.
	Source, Destination netip.Addr
	// HopLimit is the TTL or hop limit on arrival, 0 to 255. If it is unknown and left at 0, every
	// advert is rejected.
	HopLimit int
	// Unicast is the range of hop limits accepted for adverts sent to one of this host's addresses.
	// The zero value rejects all unicast adverts.
	Unicast HopLimitRange
}

// HopLimitRange is an inclusive range of TTLs or hop limits. The zero value accepts no packets,
// {255, 255} accepts only packets from the same link, and {1, 255} accepts all.
type HopLimitRange struct{ Min, Max uint8 }

// contains reports whether the hop limit is within the range.
func (h HopLimitRange) contains(limit int) bool {
	return h != HopLimitRange{} && int(h.Min) <= limit && limit <= int(h.Max) && limit > 0
}

// Decode parses one advert from b, which must be the complete payload of one IP packet, trimmed to
// the length in the IP header. Trailing bytes, including Ethernet padding, are an error. The
// virtual addresses are appended to into[:0], so Decode does not allocate if that slice has enough
// capacity. The result can share memory with that slice, but never with b.
//
// A non-nil error is always a *Reject (RFC 9568, section 7.1; RFC 3768, section 7.1), and the
// advert is then zero. Reserved bits are ignored, as is the authentication data if the type is
// AuthNone. For version 3 over IPv4, Decode accepts every checksum variant and returns the one that
// matched. If both ChecksumPseudoHeader and ChecksumPlain match, which happens for about one
// address pair in 65,535, it returns ChecksumPseudoHeader. It always returns ChecksumPseudoHeader
// for IPv6, and ChecksumPlain for version 2.
//
// Decode does not depend on the local configuration. Use VirtualRouter.CheckAdvert to check that an
// advert belongs to a local virtual router and agrees with its settings.
func Decode(b []byte, m PacketMeta, into []netip.Addr) (Advert, Checksum, error) {
	m.Source = m.Source.WithZone("")
	m.Destination = m.Destination.WithZone("")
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
		a.Interval = Centis(b[5]) * centisPerSecond
		a.Auth.Type = AuthType(b[4])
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
		addr, _ := netip.AddrFromSlice(b[i : i+size]) // cannot fail, since size is 4 or 16
		a.Addresses = append(a.Addresses, addr)
	}
	return a, sum, nil
}

// newReject returns a *Reject for the message. The result type is error so that callers never wrap
// a nil *Reject in a non-nil interface.
func newReject(message []byte, reason Reason, got, want int) error {
	r := &Reject{Reason: reason, Got: got, Want: want}
	if len(message) > 1 {
		r.VRID = VRID(message[1])
	}
	return r
}

// checkEnvelope validates the IP addresses, hop limit, minimum length, version and type, without
// which the other fields are meaningless. If it returns nil, b contains a full header whose version
// supports the address family.
func checkEnvelope(b []byte, m *PacketMeta) error {
	family := FamilyOf(m.Source)
	if family == 0 || family != FamilyOf(m.Destination) {
		return newReject(b, ReasonFamilyMismatch, int(FamilyOf(m.Destination)), int(family))
	}
	if m.Destination == family.Group() {
		if m.HopLimit != HopLimit {
			return newReject(b, ReasonHopLimit, m.HopLimit, HopLimit)
		}
	} else {
		if m.Unicast == (HopLimitRange{}) || m.Destination.IsMulticast() || m.Destination == broadcast {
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

// checkLength validates the message length against the address count, and returns the offset at
// which the addresses end.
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

// With auth_hmac, keepalived 2.4 appends a 28-byte trailer that starts with a type byte.
const (
	hmacLen  = 28
	hmacType = 1
)

// checkFields validates the fields of an advert whose checksum has been verified.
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
