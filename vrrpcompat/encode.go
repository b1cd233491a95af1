package vrrpcompat

import (
	"encoding/binary"
	"fmt"
	"net/netip"
)

// AppendTo appends the encoded advert to dst and returns the extended slice. from and to are the
// addresses of the enclosing IP packet, which the checksum covers unless sum is ChecksumPlain. The
// choice of sum has no effect for IPv6 and version 2. AppendTo does not allocate if dst has
// capacity for a.Len() more bytes. If the advert is invalid, it returns dst unchanged and an error
// that names the field and its limits.
func (a Advert) AppendTo(dst []byte, from, to netip.Addr, sum Checksum) ([]byte, error) {
	family := FamilyOf(from)
	if family == 0 || from.IsUnspecified() || family != FamilyOf(to) {
		return dst, fmt.Errorf("encode advert of vrid %d: source %v and destination %v must be two addresses of one family",
			a.VRID, from, to)
	}
	if sum < ChecksumPseudoHeader || sum > ChecksumGroupPseudoHeader {
		return dst, fmt.Errorf("encode advert of vrid %d: checksum form %v is not one of %v, %v and %v",
			a.VRID, sum, ChecksumPseudoHeader, ChecksumPlain, ChecksumGroupPseudoHeader)
	}
	if err := a.validate(family); err != nil {
		return dst, fmt.Errorf("encode advert of vrid %d: %w", a.VRID, err)
	}
	start := len(dst)
	dst = append(dst, byte(a.Version)<<4|typeAdvertisement, byte(a.VRID), byte(a.Priority), byte(len(a.Addresses)))
	if a.Version == V2 {
		dst = append(dst, byte(a.Auth.Type), byte(a.Interval/centisPerSecond))
	} else {
		// The interval fits in 12 bits, so the reserved bits are zero.
		dst = binary.BigEndian.AppendUint16(dst, uint16(a.Interval))
	}
	dst = append(dst, 0, 0)
	for _, addr := range a.Addresses {
		dst, _ = addr.AppendBinary(dst) // cannot fail
	}
	if a.Version == V2 {
		dst = append(dst, a.Auth.Data[:]...)
	}
	message := dst[start:]
	binary.BigEndian.PutUint16(message[6:], computeChecksum(message, a.Version, from, to, sum).Checksum())
	return dst, nil
}

// validate returns an error if the advert cannot be sent in the address family.
func (a Advert) validate(family Family) error {
	switch {
	case !a.Version.supports(family):
		return fmt.Errorf("VRRP %v does not support %v: version 3 supports both families, version 2 only %v",
			a.Version, family, IPv4)
	case a.VRID == 0:
		return fmt.Errorf("vrid is 0, must be 1 to 255")
	case a.Version == V2 && !a.Interval.isValidFor(V2):
		return fmt.Errorf("interval is %d cs, must be whole seconds of %d cs, 1 to %d",
			a.Interval, centisPerSecond, MaxCentisV2/centisPerSecond)
	case !a.Interval.isValidFor(a.Version):
		return fmt.Errorf("interval is %d cs, must be 1 to %d", a.Interval, MaxCentis)
	case len(a.Addresses) == 0 || len(a.Addresses) > MaxAddresses:
		return fmt.Errorf("%d virtual addresses, must be 1 to %d", len(a.Addresses), MaxAddresses)
	}
	if err := a.Auth.validate(a.Version); err != nil {
		return err
	}
	for _, addr := range a.Addresses {
		if FamilyOf(addr) != family {
			return fmt.Errorf("virtual address %v is not of family %v: each family needs its own advert", addr, family)
		}
		if addr.Zone() != "" {
			return fmt.Errorf("virtual address %v has a zone, which the packet cannot carry: remove it", addr)
		}
	}
	return nil
}

// validate returns an error if the authentication cannot be sent with VRRP version v.
func (a Auth) validate(v Version) error {
	switch {
	case v != V2 && a != Auth{}:
		return fmt.Errorf("version %v has no authentication, but the advert has %v: remove it, or use version 2",
			v, a.Type)
	case a.Type == AuthNone && a != Auth{}:
		return fmt.Errorf("authentication data without a type: use SimplePassword, or leave it zero")
	case a.Type != AuthNone && a.Type != AuthSimple:
		return fmt.Errorf("authentication type %v cannot be sent, only %v and %v", a.Type, AuthNone, AuthSimple)
	}
	return nil
}
