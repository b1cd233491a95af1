package vrrpcompat

import (
	"encoding/binary"
	"net/netip"

	"github.com/quorate/quorate/internal/util/checksum"
	"github.com/quorate/quorate/internal/util/enum"
)

// A Checksum says what an advert's checksum covers. The forms differ only for version 3 over IPv4. With IPv6 it always covers the
// pseudo-header, and with version 2 it never does. Zero is invalid.
type Checksum uint8

const (
	_ Checksum = iota
	// PseudoHeader covers the source, destination, protocol and length besides the message. keepalived and FRR read RFC 5798 so
	// for IPv4. It is their default, and they refuse Plain.
	PseudoHeader
	// Plain covers only the message, as RFC 9568, section 5.2.8, has it for IPv4. Vendors of switches did so before.
	Plain
	// GroupPseudoHeader covers a pseudo-header that names the multicast group although the advert went to one peer. keepalived
	// did so before 1.3.7, and later versions do so if they have adapted to such a peer. For multicast it is the same as
	// PseudoHeader.
	GroupPseudoHeader
)

// String returns "pseudo-header", "plain" or "group-pseudo-header".
func (c Checksum) String() string {
	return enum.Name(c, "checksum", "pseudo-header", "plain", "group-pseudo-header")
}

// checksumOf returns the sum over a message whose checksum field is zero or has its own checksum.
func computeChecksum(b []byte, v Version, from, to netip.Addr, form Checksum) checksum.Sum {
	plain := checksum.Sum(0).Add(b)
	if v == V2 || from.Is4() && form == Plain {
		return plain
	}
	if from.Is4() && form == GroupPseudoHeader {
		to = GroupIPv4
	}
	return withPseudoHeader(plain, from, to, len(b))
}

// verify returns the form of checksum that b carries. Both encodings of a zero checksum pass. If two forms fit, it returns the one
// that it tries first.
func verifyChecksum(b []byte, v Version, m *Meta) (Checksum, error) {
	plain := checksum.Sum(0).Add(b)
	if v == V2 {
		if plain.Checksum() == 0 {
			return Plain, nil
		}
		return 0, checksumError(b, plain)
	}
	pseudo := withPseudoHeader(plain, m.Source, m.Destination, len(b))
	switch {
	case pseudo.Checksum() == 0:
		return PseudoHeader, nil
	case m.Source.Is6():
	case plain.Checksum() == 0:
		return Plain, nil
	case withPseudoHeader(plain, m.Source, GroupIPv4, len(b)).Checksum() == 0:
		return GroupPseudoHeader, nil
	}
	return 0, checksumError(b, pseudo)
}

// wrongChecksum returns the error for a message whose covered words have this sum. In one's complement ^got cancels the message's
// own checksum. That leaves the sum that the sender should have taken.
func checksumError(b []byte, sum checksum.Sum) error {
	got := binary.BigEndian.Uint16(b[6:])
	return newReject(b, ReasonChecksum, int(got), int((sum + checksum.Sum(^got)).Checksum()))
}

// withPseudoHeader adds the pseudo-header (RFC 8200, section 8.1, and the similar one of IPv4) to a sum. One form serves both families:
// zero bytes change no sum, and neither does ffff, which an IPv4 address has before it as 16 bytes.
func withPseudoHeader(sum checksum.Sum, from, to netip.Addr, length int) checksum.Sum {
	source, destination := from.As16(), to.As16()
	return sum.Add(source[:]).Add(destination[:]) + Protocol + checksum.Sum(length)
}
