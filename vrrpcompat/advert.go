package vrrpcompat

import (
	"fmt"
	"net/netip"
	"strconv"

	"github.com/quorate/quorate/internal/util/enum"
)

// Protocol constants (RFC 9568, sections 5.1.1, 5.1.2 and 5.2).
const (
	// Protocol is the IP protocol number of VRRP.
	Protocol = 112
	// HopLimit is the IPv4 TTL or IPv6 hop limit of every multicast advert. A packet that has
	// crossed a router arrives with a lower value.
	HopLimit = 255
	// HeaderLen is the length in bytes of the fixed fields before the first address.
	HeaderLen = 8
	// AuthLen is the length in bytes of the authentication data that follows the addresses in every
	// version 2 advert, even when it is unused (RFC 3768, section 5.3.10).
	AuthLen = 8
	// MaxAddresses is the maximum number of addresses in an advert, whose count field is one byte.
	MaxAddresses = 255
	// MaxLen is the maximum length of an advert in bytes: that of a version 3 advert with
	// MaxAddresses IPv6 addresses.
	MaxLen = HeaderLen + 16*MaxAddresses

	typeAdvertisement = 1
)

// Multicast groups to which adverts are sent (RFC 9568, sections 5.1.1.2 and 5.1.2.2). Callers must
// not modify them.
var (
	GroupIPv4 = netip.AddrFrom4([4]byte{224, 0, 0, 18})
	GroupIPv6 = netip.AddrFrom16([16]byte{0: 0xff, 1: 0x02, 15: 0x12})
)

// A VRID is a virtual router identifier from 1 to 255, unique per link and address family. Zero is
// invalid (RFC 9568, section 5.2.3).
type VRID uint8

// A Priority ranks a router in the election of the Active router; the highest wins (RFC 9568,
// section 5.2.4). All 256 values are valid.
type Priority uint8

const (
	// PriorityRelease means that the sender has stopped being Active, so backups wait only for
	// their skew time. It takes no part in the election.
	PriorityRelease Priority = 0
	// PriorityDefault is the priority of a backup for which none is configured.
	PriorityDefault Priority = 100
	// PriorityOwner is the priority of the address owner, the router whose own interface addresses
	// are the virtual addresses.
	PriorityOwner Priority = 255
)

// A Family is the address family of a virtual router. The same VRID in the two families identifies
// two unrelated virtual routers (RFC 9568, section 1). Zero is invalid.
type Family uint8

const (
	_ Family = iota
	// IPv4 routers send to 224.0.0.18.
	IPv4
	// IPv6 routers send to ff02::12 from a link-local address.
	IPv6
)

// FamilyOf returns the family of a, or zero if a is the zero netip.Addr. An IPv4-mapped IPv6
// address counts as IPv6, because it is sent as one.
func FamilyOf(a netip.Addr) Family {
	switch {
	case a.Is4():
		return IPv4
	case a.Is6():
		return IPv6
	}
	return 0
}

// String returns "ipv4" or "ipv6".
func (f Family) String() string { return enum.Name(f, "family", "ipv4", "ipv6") }

// Group returns the multicast address for adverts of the family, or the zero netip.Addr if the
// family is invalid.
func (f Family) Group() netip.Addr {
	switch f {
	case IPv4:
		return GroupIPv4
	case IPv6:
		return GroupIPv6
	}
	return netip.Addr{}
}

// addrLen returns the length in bytes of one address of the family.
func (f Family) addrLen() int {
	if f == IPv4 {
		return 4
	}
	return 16
}

// A Version is a VRRP protocol version, as carried in each advert. Zero is invalid.
type Version uint8

const (
	// V2 is RFC 3768 with the authentication field of RFC 2338. It supports only IPv4, and
	// intervals in whole seconds.
	V2 Version = 2
	// V3 is RFC 9568 and RFC 5798. It supports IPv4 and IPv6, and intervals in centiseconds.
	V3 Version = 3
)

// String returns "2" or "3", as written in a configuration file.
func (v Version) String() string {
	if v == V2 || v == V3 {
		return strconv.Itoa(int(v))
	}
	return fmt.Sprintf("version(%d)", uint8(v))
}

// supports reports whether the version is defined for the address family.
func (v Version) supports(f Family) bool {
	switch v {
	case V2:
		return f == IPv4
	case V3:
		return f != 0
	}
	return false
}

// trailerLen returns the number of bytes that follow the last address.
func (v Version) trailerLen() int {
	if v == V2 {
		return AuthLen
	}
	return 0
}

// An Advert is a VRRP ADVERTISEMENT message (RFC 9568, section 5.2; RFC 3768, section 5.3).
// Encoding and decoding preserve the order of Addresses, but receivers compare them as a set.
type Advert struct {
	Version  Version
	VRID     VRID
	Priority Priority
	// Interval is the sender's advertisement interval. In version 2 it is a whole number of seconds
	// and must be the same on all routers. In version 3 backups adopt the Active router's interval.
	Interval Centis
	// Auth is the version 2 authentication. It is zero in version 3, which has no authentication.
	Auth Auth
	// Addresses holds 1 to MaxAddresses virtual addresses of one family, without zones. RFC 9568,
	// section 5.2.9, requires the first IPv6 address to be link-local. This package does not
	// enforce that, because real routers do not.
	Addresses []netip.Addr
}

// Len returns the encoded length of the advert in bytes, excluding the IP header. The result is
// meaningless for an advert without addresses, which AppendTo rejects.
func (a Advert) Len() int {
	n := HeaderLen + a.Version.trailerLen()
	if len(a.Addresses) > 0 {
		n += len(a.Addresses) * FamilyOf(a.Addresses[0]).addrLen()
	}
	return n
}
