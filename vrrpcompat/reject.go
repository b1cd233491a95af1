package vrrpcompat

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/util/enum"
)

// A Reason says why a received packet is not an advert to act on. String returns a short kebab-case name that serves as a metric
// label and never changes. Zero is invalid.
//
// Sections are those of RFC 9568 unless another one is named.
type Reason uint8

const (
	_ Reason = iota
	// ReasonFamilyMismatch means that source and destination are not two addresses of one family.
	ReasonFamilyMismatch
	// ReasonNotMulticast means that the packet was sent neither to the family's VRRP group (sections 5.1.1.2 and 5.1.2.2) nor, if
	// unicast is configured, to an address of ours.
	ReasonNotMulticast
	// ReasonHopLimit means that the TTL or hop limit is not 255, so the packet may come from beyond the link (section 7.1), or is
	// outside the range that is configured for unicast.
	ReasonHopLimit
	// ReasonTooShort means that the message is shorter than its fixed fields (section 7.1).
	ReasonTooShort
	// ReasonCARP means that it is an advert of CARP, which has the same protocol number and group, and looks like version 2.
	ReasonCARP
	// ReasonVersion means that the version is neither 2 nor 3, or is 2 over IPv6 (section 7.1).
	ReasonVersion
	// ReasonType means that it is no ADVERTISEMENT, which is the only type that there is (section 5.2.2).
	ReasonType
	// ReasonNoAddresses means that the address count is zero (section 5.2.5, erratum 8299).
	ReasonNoAddresses
	// ReasonLength means that the length does not match the address count: the message was cut off, or has too many bytes
	// (section 7.1).
	ReasonLength
	// ReasonHMACTrailer means that the message has the trailer of keepalived's auth_hmac, which this package does not support.
	ReasonHMACTrailer
	// ReasonChecksum means that the checksum has no form that the version and the family allow (section 7.1).
	ReasonChecksum
	// ReasonVRIDZero means that the VRID is zero (section 5.2.3).
	ReasonVRIDZero
	// ReasonIntervalZero means that the interval is zero, which would make every down timer zero (section 5.2.7, erratum 8301).
	ReasonIntervalZero

	// ReasonOwnSource means that the packet has our own source address: a switch has sent it back, or somebody forges it.
	ReasonOwnSource
	// ReasonVRIDUnknown means that no virtual router of ours on the interface has the VRID (section 7.1).
	ReasonVRIDUnknown
	// ReasonVersionMismatch means that the virtual router does not speak this version.
	ReasonVersionMismatch
	// ReasonAuthType means that the authentication type is not ours, or unknown (RFC 3768, section 7.1).
	ReasonAuthType
	// ReasonAuthData means that the password is not ours (RFC 2338, section 7.1).
	ReasonAuthData
	// ReasonIntervalMismatch means that a version 2 advert has another interval than ours (RFC 3768, section 7.1).
	ReasonIntervalMismatch
	// ReasonAddressList means that a version 2 advert, which is not from the address owner, has only some of our addresses, or
	// more (RFC 3768, section 7.1).
	ReasonAddressList
	// ReasonCollision means that the advert names none of our addresses, so another virtual router uses our VRID.
	ReasonCollision

	reasonEnd
)

// Reasons returns every reason in the order of the constants. Counters need it, because they must exist before they count
// anything.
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
		"family-mismatch", "not-multicast", "hop-limit", "too-short", "carp", "version", "type", "no-addresses", "length",
		"hmac-trailer", "checksum", "vrid-zero", "interval-zero", "own-source", "vrid-unknown", "version-mismatch", "auth-type",
		"auth-data", "interval-mismatch", "address-list", "vrid-collision")
}

// A Reject is the error for a packet that Decode or Virtual.Refuse refuses. It only holds numbers, and makes its text when asked,
// so that a flood of bad packets costs little. It never holds a password.
type Reject struct {
	Reason Reason
	// VRID is the second byte of the message, which was not verified, or zero if there was none.
	VRID VRID
	// Got is the wrong value, and Want the right one or the bound. Their unit depends on the reason: hops, bytes, a version, a
	// checksum, hundredths of a second, or a number of addresses.
	Got, Want int
}

// Error says what was wrong, the value, the bound, and where to look.
func (r *Reject) Error() string {
	return fmt.Sprintf("advert of vrid %d refused (%v): %s", r.VRID, r.Reason, r.detail())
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

// details has a text for each reason, with places for Got and Want.
var rejectFormats = map[Reason]string{
	ReasonFamilyMismatch:   "source and destination must be addresses of one family",
	ReasonNotMulticast:     "it was sent neither to 224.0.0.18 or ff02::12 nor to an address at which unicast is expected",
	ReasonHopLimit:         "hop limit is %[1]v, must be %[2]v: it crossed a router, or its sender is not set up for VRRP",
	ReasonTooShort:         "%[1]v bytes, the fixed fields alone take %[2]v",
	ReasonCARP:             "it is CARP's (ucarp, or carp of a BSD), which is another protocol: give one of the two another VRID, so that they do not share a virtual MAC",
	ReasonVersion:          "version is %[1]v, must be %[2]v, or 2 for IPv4",
	ReasonType:             "type is %[1]v, must be %[2]v (ADVERTISEMENT)",
	ReasonNoAddresses:      "it names no virtual address, at least one is required",
	ReasonLength:           "%[1]v bytes, the address count says %[2]v: cut off, bytes too many, or version 2 without its 8 bytes of authentication data",
	ReasonHMACTrailer:      "%[1]v bytes instead of %[2]v: keepalived's auth_hmac is not spoken; take it out of the sender's file",
	ReasonChecksum:         "checksum is 0x%04[1]x, must be 0x%04[2]x: damaged, or an address was rewritten on the way",
	ReasonVRIDZero:         "vrid must be 1 to 255",
	ReasonIntervalZero:     "interval is 0, must be 1 to 4095 cs, or 1 to 255 s in version 2",
	ReasonOwnSource:        "it bears the address that we send from: a switch sends adverts back, two hosts have one address, or somebody pretends",
	ReasonVRIDUnknown:      "no virtual router here has the VRID",
	ReasonVersionMismatch:  "version is %[1]v, here it is %[2]v: write the same in both files",
	ReasonAuthType:         "authentication is %[1]v, here it is %[2]v: write the same in both files",
	ReasonAuthData:         "the password is another than ours: write the same in both files",
	ReasonIntervalMismatch: "interval is %[1]v, here it is %[2]v: version 2 wants the same everywhere",
	ReasonAddressList:      "of its virtual addresses and our %[2]v, %[1]v are the same: version 2 wants the same list everywhere",
	ReasonCollision:        "it names none of our virtual addresses: another virtual router uses our VRID; give one of the two another",
}
