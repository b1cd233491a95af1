package vrrpcompat

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/util/enum"
)

// A Reason is the cause for rejecting a received packet. Its String method returns a stable
// kebab-case name that is used as a metric label. Zero is invalid.
//
// Section numbers refer to RFC 9568 unless another RFC is named.
type Reason uint8

const (
	_ Reason = iota
	// ReasonFamilyMismatch means that the source and destination are not valid addresses of the
	// same family.
	ReasonFamilyMismatch
	// ReasonNotMulticast means that the packet was sent neither to the family's VRRP group
	// (sections 5.1.1.2 and 5.1.2.2) nor, if unicast is configured, to a local address.
	ReasonNotMulticast
	// ReasonHopLimit means that the TTL or hop limit is not 255, so the packet may have come from
	// another link (section 7.1), or that it is outside the range configured for unicast.
	ReasonHopLimit
	// ReasonTooShort means that the message is shorter than its fixed fields (section 7.1).
	ReasonTooShort
	// ReasonCARP means that the packet is a CARP advert. CARP uses the same protocol number and
	// multicast group, and resembles version 2.
	ReasonCARP
	// ReasonVersion means that the version is neither 2 nor 3, or is 2 over IPv6 (section 7.1).
	ReasonVersion
	// ReasonType means that the type is not ADVERTISEMENT, the only one defined (section 5.2.2).
	ReasonType
	// ReasonNoAddresses means that the address count is zero (section 5.2.5, erratum 8299).
	ReasonNoAddresses
	// ReasonLength means that the length does not match the address count: the message is truncated
	// or has trailing bytes (section 7.1).
	ReasonLength
	// ReasonHMACTrailer means that the message has the trailer of keepalived's auth_hmac, which
	// this package does not support.
	ReasonHMACTrailer
	// ReasonChecksum means that the checksum matches no variant allowed for the version and family
	// (section 7.1).
	ReasonChecksum
	// ReasonVRIDZero means that the VRID is zero (section 5.2.3).
	ReasonVRIDZero
	// ReasonIntervalZero means that the interval is zero, which would make every down timer zero
	// (section 5.2.7, erratum 8301).
	ReasonIntervalZero

	// ReasonOwnSource means that the packet has this host's source address, so it was reflected by
	// a switch or forged.
	ReasonOwnSource
	// ReasonVRIDUnknown means that no local virtual router on the interface has the VRID (section
	// 7.1).
	ReasonVRIDUnknown
	// ReasonVersionMismatch means that the virtual router is not configured for the advert's
	// version.
	ReasonVersionMismatch
	// ReasonAuthType means that the authentication type is unknown or differs from the configured
	// one (RFC 3768, section 7.1).
	ReasonAuthType
	// ReasonAuthData means that the password differs from the configured one (RFC 2338, section
	// 7.1).
	ReasonAuthData
	// ReasonIntervalMismatch means that the interval of a version 2 advert differs from the
	// configured one (RFC 3768, section 7.1).
	ReasonIntervalMismatch
	// ReasonAddressList means that a version 2 advert lacks some of the configured addresses or
	// lists additional ones, and is not from the address owner (RFC 3768, section 7.1).
	ReasonAddressList
	// ReasonCollision means that the advert lists none of the configured addresses, so a different
	// virtual router uses the same VRID.
	ReasonCollision

	reasonEnd
)

// Reasons returns all reasons in the order of their constants, so that callers can create a counter
// for each in advance.
func Reasons() []Reason {
	out := make([]Reason, 0, reasonEnd-1)
	for r := Reason(1); r < reasonEnd; r++ {
		out = append(out, r)
	}
	return out
}

// String returns the name, such as "hop-limit".
func (r Reason) String() string {
	return enum.Name(r, "reason",
		"family-mismatch", "not-multicast", "hop-limit", "too-short", "carp", "version", "type", "no-addresses",
		"length", "hmac-trailer", "checksum", "vrid-zero", "interval-zero", "own-source", "vrid-unknown",
		"version-mismatch", "auth-type", "auth-data", "interval-mismatch", "address-list", "vrid-collision")
}

// A Reject is the error for a packet that Decode or VirtualRouter.CheckAdvert rejects. It stores
// only numbers and formats its message on demand, so that a flood of bad packets is cheap. It never
// contains a password.
type Reject struct {
	Reason Reason
	// VRID is the unverified second byte of the message, or zero if the message is shorter.
	VRID VRID
	// Got is the offending value, and Want is the expected value or limit. Depending on Reason,
	// they are a hop limit, a length in bytes, a version, a checksum, centiseconds or a number of
	// addresses.
	Got, Want int
}

// Error describes the problem, with the offending and expected values and a likely cause.
func (r *Reject) Error() string {
	return fmt.Sprintf("advert of vrid %d rejected (%v): %s", r.VRID, r.Reason, r.detail())
}

func (r *Reject) detail() string {
	var got, want any = r.Got, r.Want
	switch r.Reason {
	case ReasonAuthType:
		got, want = AuthType(r.Got), AuthType(r.Want)
	case ReasonIntervalMismatch:
		got, want = Centis(r.Got).Duration(), Centis(r.Want).Duration()
	}
	text := cmp.Or(rejectFormats[r.Reason], "got %[1]v, want %[2]v")
	if !strings.Contains(text, "%") {
		return text
	}
	return fmt.Sprintf(text, got, want)
}

// rejectFormats holds the message format for each reason. Argument 1 is Got, and argument 2 is
// Want.
var rejectFormats = map[Reason]string{
	ReasonFamilyMismatch: "source and destination must be addresses of one family",
	ReasonNotMulticast:   "it is addressed neither to 224.0.0.18 or ff02::12 nor to a configured unicast address",
	ReasonHopLimit:       "hop limit is %[1]v, must be %[2]v: it crossed a router, or its sender is misconfigured",
	ReasonTooShort:       "%[1]v bytes, the header alone needs %[2]v",
	ReasonCARP: "it is a CARP packet (ucarp or BSD carp): change the VRID of one of the two, so that " +
		"they do not share a virtual MAC",
	ReasonVersion:     "version is %[1]v, must be %[2]v, or 2 for IPv4",
	ReasonType:        "type is %[1]v, must be %[2]v (ADVERTISEMENT)",
	ReasonNoAddresses: "it lists no virtual address, at least one is required",
	ReasonLength: "%[1]v bytes, but the address count implies %[2]v: it is truncated, has trailing bytes, " +
		"or is version 2 without the 8 bytes of authentication data",
	ReasonHMACTrailer: "%[1]v bytes instead of %[2]v: keepalived's auth_hmac is not supported; remove it from " +
		"the sender's configuration",
	ReasonChecksum:         "checksum is 0x%04[1]x, must be 0x%04[2]x: it is corrupt, or an address was rewritten in transit",
	ReasonVRIDZero:         "vrid must be 1 to 255",
	ReasonIntervalZero:     "interval is 0, must be 1 to 4095 cs, or 1 to 255 s in version 2",
	ReasonOwnSource:        "it has this node's source address: a switch loops adverts back, or the address is duplicated or spoofed",
	ReasonVRIDUnknown:      "no local virtual router has the VRID",
	ReasonVersionMismatch:  "version is %[1]v, the local one is %[2]v: configure the same version on both routers",
	ReasonAuthType:         "authentication is %[1]v, the local one is %[2]v: configure the same type on both routers",
	ReasonAuthData:         "the password does not match: configure the same password on both routers",
	ReasonIntervalMismatch: "interval is %[1]v, the local one is %[2]v: version 2 requires the same interval on all routers",
	ReasonAddressList: "only %[1]v of its virtual addresses match the %[2]v local ones: version 2 requires the " +
		"same list on all routers",
	ReasonCollision: "it lists none of the local virtual addresses: another virtual router uses the VRID; " +
		"change the VRID of one of them",
}
