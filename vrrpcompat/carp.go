package vrrpcompat

// A CARP holds the fields of a Common Address Redundancy Protocol advert (OpenBSD and FreeBSD
// carp(4), ucarp). It is parsed only for diagnostics. CARP uses the same protocol number, multicast
// group and virtual MAC addresses as VRRP, but elects the sender with the shortest interval instead
// of the highest priority.
type CARP struct {
	// VHID is the virtual host ID. It maps to the same virtual MAC address as an equal VRID.
	VHID VRID
	// The advert interval is AdvBase seconds plus AdvSkew/256 seconds. Demote is the sender's CARP
	// demotion counter, which counts faults elsewhere on that host.
	AdvBase, AdvSkew, Demote uint8
}

// A CARP header consists of version and type, vhid, advskew, the length of the authentication data
// in 32-bit words, the demotion counter, advbase, the checksum, an 8-byte counter and a 20-byte
// hash.
const (
	carpLen       = 36
	carpAuthWords = 7
)

// isCARP reports whether b is a CARP advert. A VRRP version 2 advert starts with the same byte, but
// with an address count of 7 it would be 44 bytes long instead of 36.
func isCARP(b []byte) bool {
	return len(b) == carpLen && b[0] == byte(V2)<<4|typeAdvertisement && b[3] == carpAuthWords
}

// ParseCARP parses an IP payload that Decode rejected with ReasonCARP. It does not verify the
// checksum or the hash.
func ParseCARP(b []byte) (CARP, bool) {
	if !isCARP(b) {
		return CARP{}, false
	}
	return CARP{VHID: VRID(b[1]), AdvSkew: b[2], Demote: b[4], AdvBase: b[5]}, true
}
