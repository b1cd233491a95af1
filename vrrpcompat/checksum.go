package vrrpcompat

import (
	"encoding/binary"
	"net/netip"

	"github.com/quorate/quorate/internal/util/checksum"
	"github.com/quorate/quorate/internal/util/enum"
)

// A Checksum identifies which bytes an advert's checksum covers. The variants differ only for
// version 3 over IPv4: IPv6 always includes the pseudo-header, and version 2 never does. Zero is
// invalid.
type Checksum uint8

const (
	_ Checksum = iota
	// ChecksumPseudoHeader covers the message and a pseudo-header of source, destination, protocol
	// and length. This is how keepalived and FRR interpret RFC 5798 for IPv4. It is their default,
	// and they reject ChecksumPlain.
	ChecksumPseudoHeader
	// ChecksumPlain covers only the message, as RFC 9568, section 5.2.8, specifies for IPv4. Switch
	// vendors used this variant before that RFC.
	ChecksumPlain
	// ChecksumGroupPseudoHeader covers a pseudo-header whose destination is the multicast group,
	// even for a unicast advert. keepalived used it before 1.3.7, and later versions use it after
	// adapting to such a peer. For multicast it equals ChecksumPseudoHeader.
	ChecksumGroupPseudoHeader
)

// String returns "pseudo-header", "plain" or "group-pseudo-header".
func (c Checksum) String() string {
	return enum.Name(c, "checksum", "pseudo-header", "plain", "group-pseudo-header")
}

// computeChecksum returns the one's complement sum of the bytes that the variant covers. The
// checksum field of b is included, so it must be zero when encoding.
func computeChecksum(b []byte, v Version, from, to netip.Addr, variant Checksum) checksum.Sum {
	plain := checksum.Sum(0).Add(b)
	if v == V2 || from.Is4() && variant == ChecksumPlain {
		return plain
	}
	if from.Is4() && variant == ChecksumGroupPseudoHeader {
		to = GroupIPv4
	}
	return withPseudoHeader(plain, from, to, len(b))
}

// verifyChecksum returns the checksum variant that b uses, or an error if none matches. It accepts
// both encodings of a zero checksum. If several variants match, it returns the first of
// ChecksumPseudoHeader, ChecksumPlain and ChecksumGroupPseudoHeader.
func verifyChecksum(b []byte, v Version, m *PacketMeta) (Checksum, error) {
	plain := checksum.Sum(0).Add(b)
	if v == V2 {
		if plain.Checksum() == 0 {
			return ChecksumPlain, nil
		}
		return 0, checksumError(b, plain)
	}
	pseudo := withPseudoHeader(plain, m.Source, m.Destination, len(b))
	switch {
	case pseudo.Checksum() == 0:
		return ChecksumPseudoHeader, nil
	case m.Source.Is6():
	case plain.Checksum() == 0:
		return ChecksumPlain, nil
	case withPseudoHeader(plain, m.Source, GroupIPv4, len(b)).Checksum() == 0:
		return ChecksumGroupPseudoHeader, nil
	}
	return 0, checksumError(b, pseudo)
}

// checksumError returns the Reject for a checksum mismatch. sum is the one's complement sum of the
// covered bytes, including the received checksum. Adding the complement of the received checksum
// cancels it, which leaves the sum that the sender should have computed.
func checksumError(b []byte, sum checksum.Sum) error {
	got := binary.BigEndian.Uint16(b[6:])
	return newReject(b, ReasonChecksum, int(got), int((sum + checksum.Sum(^got)).Checksum()))
}

// withPseudoHeader adds the pseudo-header (RFC 8200, section 8.1, or its IPv4 equivalent) to sum.
// The same code serves both families, because the 16-byte form of an IPv4 address only adds zeros
// and 0xffff, neither of which changes a one's complement sum.
func withPseudoHeader(sum checksum.Sum, from, to netip.Addr, length int) checksum.Sum {
	source := from.As16()
	destination := to.As16()
	return sum.Add(source[:]).Add(destination[:]) + Protocol + checksum.Sum(length)
}
