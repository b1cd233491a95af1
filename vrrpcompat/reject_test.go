package vrrpcompat

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/util/checksum"
	"github.com/quorate/quorate/tests/testutil/must"
)

// resum corrects the checksum of b, so that Decode reaches the check under test.
func fixChecksum(b []byte, m PacketMeta) []byte {
	b[6] = 0
	b[7] = 0
	binary.BigEndian.PutUint16(b[6:],
		computeChecksum(b, Version(b[0]>>4), m.Source, m.Destination, ChecksumPseudoHeader).Checksum())
	return b
}

type decodeReject struct {
	name string
	b    []byte
	m    PacketMeta
	want Reject
}

// decodeRejects returns at least one case for each of Decode's reasons. Each is a valid packet with
// one defect.
func decodeRejects() []decodeReject {
	good := referencePackets[1].message
	v4 := referencePackets[1].meta
	good6 := referencePackets[2].message
	v6 := referencePackets[2].meta
	good2 := referencePackets[3].message
	edit := func(good []byte, f func(b []byte)) []byte {
		b := slices.Clone(good)
		f(b)
		return fixChecksum(b, v4)
	}
	longer := func(good, more []byte) []byte { return fixChecksum(append(slices.Clone(good), more...), v4) }
	to := func(m PacketMeta, dst string) PacketMeta { m.Destination = netip.MustParseAddr(dst); return m }
	hops := func(m PacketMeta, n int) PacketMeta { m.HopLimit = n; return m }
	near := func(m PacketMeta, least, most uint8) PacketMeta { m.Unicast = HopLimitRange{least, most}; return m }
	peer := near(to(v4, "192.0.2.2"), 64, 200)
	hmac := make([]byte, 28)
	hmac[0] = 1
	carp := append([]byte{0x21, 7, 240, 7, 0, 1}, make([]byte, 30)...)
	return []decodeReject{
		{"families differ", good, to(v4, "ff02::12"), Reject{ReasonFamilyMismatch, 7, int(IPv6), int(IPv4)}},
		{"no source", good, PacketMeta{Destination: GroupIPv4, HopLimit: 255},
			Reject{ReasonFamilyMismatch, 7, int(IPv4), 0}},
		{"empty PacketMeta", good, PacketMeta{}, Reject{Reason: ReasonFamilyMismatch, VRID: 7}},
		{"unicast not configured", good, to(v4, "192.0.2.2"), Reject{Reason: ReasonNotMulticast, VRID: 7}},
		{"other group", good, to(v4, "224.0.0.1"), Reject{Reason: ReasonNotMulticast, VRID: 7}},
		{"other group with unicast configured", good, near(to(v4, "224.0.0.1"), 1, 255),
			Reject{Reason: ReasonNotMulticast, VRID: 7}},
		{"broadcast with unicast configured", good, near(to(v4, "255.255.255.255"), 1, 255),
			Reject{Reason: ReasonNotMulticast, VRID: 7}},
		{"other ipv6 group", good6, to(v6, "ff02::1"), Reject{Reason: ReasonNotMulticast, VRID: 7}},
		{"ttl 254", good, hops(v4, 254), Reject{ReasonHopLimit, 7, 254, 255}},
		{"ttl 254 to the group with unicast configured", good, near(hops(v4, 254), 1, 255),
			Reject{ReasonHopLimit, 7, 254, 255}},
		{"hop limit 254", good6, hops(v6, 254), Reject{ReasonHopLimit, 7, 254, 255}},
		{"ttl unknown", good, hops(v4, 0), Reject{ReasonHopLimit, 7, 0, 255}},
		{"unicast ttl below the range", good, hops(peer, 63), Reject{ReasonHopLimit, 7, 63, 64}},
		{"unicast ttl above the range", good, hops(peer, 201), Reject{ReasonHopLimit, 7, 201, 64}},
		{"unicast with ttl unknown", good, near(hops(peer, 0), 0, 255), Reject{ReasonHopLimit, 7, 0, 0}},
		{"empty", nil, v4, Reject{ReasonTooShort, 0, 0, 8}},
		{"one byte", good[:1], v4, Reject{ReasonTooShort, 0, 1, 8}},
		{"truncated header", good[:7], v4, Reject{ReasonTooShort, 7, 7, 8}},
		{"carp", carp, v4, Reject{ReasonCARP, 7, 2, 3}},
		{"carp over ipv6", carp, v6, Reject{ReasonCARP, 7, 2, 3}},
		{"version 2 over ipv6", fixChecksum(slices.Clone(good2), v6), v6, Reject{ReasonVersion, 7, 2, 3}},
		{"version 4", edit(good, func(b []byte) { b[0] = 0x41 }), v4, Reject{ReasonVersion, 7, 4, 3}},
		{"version 1", edit(good, func(b []byte) { b[0] = 0x11 }), v4, Reject{ReasonVersion, 7, 1, 3}},
		{"version 0", edit(good, func(b []byte) { b[0] = 0x01 }), v4, Reject{ReasonVersion, 7, 0, 3}},
		{"type 2", edit(good, func(b []byte) { b[0] = 0x32 }), v4, Reject{ReasonType, 7, 2, 1}},
		{"type 0", edit(good, func(b []byte) { b[0] = 0x30 }), v4, Reject{ReasonType, 7, 0, 1}},
		{"version 2, type 2", edit(good2, func(b []byte) { b[0] = 0x22 }), v4, Reject{ReasonType, 7, 2, 1}},
		{"count 0", fixChecksum([]byte{0x31, 7, 100, 0, 0, 100, 0, 0}, v4), v4, Reject{ReasonNoAddresses, 7, 0, 1}},
		{"count 0 with an address", edit(good, func(b []byte) { b[3] = 0 }), v4, Reject{ReasonNoAddresses, 7, 0, 1}},
		{"version 2, count 0", fixChecksum(append([]byte{0x21, 7, 100, 0, 0, 1}, make([]byte, 10)...), v4), v4,
			Reject{ReasonNoAddresses, 7, 0, 1}},
		{"count too high", edit(good, func(b []byte) { b[3] = 2 }), v4, Reject{ReasonLength, 7, 12, 16}},
		{"truncated address", fixChecksum(slices.Clone(good[:11]), v4), v4, Reject{ReasonLength, 7, 11, 12}},
		{"trailing byte", longer(good, []byte{0}), v4, Reject{ReasonLength, 7, 13, 12}},
		{"ethernet padding", longer(good, make([]byte, 14)), v4, Reject{ReasonLength, 7, 26, 12}},
		{"ipv4 advert in ipv6", fixChecksum(slices.Clone(good), v6), v6, Reject{ReasonLength, 7, 12, 24}},
		{"version 2 without authentication data", fixChecksum(slices.Clone(good2[:12]), v4), v4,
			Reject{ReasonLength, 7, 12, 20}},
		{"version 2 with truncated authentication", fixChecksum(slices.Clone(good2[:19]), v4), v4,
			Reject{ReasonLength, 7, 19, 20}},
		{"version 2 with a trailing byte", longer(good2, []byte{0}), v4, Reject{ReasonLength, 7, 21, 20}},
		{"28 trailing bytes, not an hmac", longer(good, make([]byte, 28)), v4, Reject{ReasonLength, 7, 40, 12}},
		{"hmac trailer", longer(good, hmac), v4, Reject{ReasonHMACTrailer, 7, 40, 12}},
		{"hmac trailer on version 2", longer(good2, hmac), v4, Reject{ReasonHMACTrailer, 7, 48, 20}},
		{"checksum", append(append(slices.Clone(good[:6]), 0x05, 0xf7), good[8:]...), v4,
			Reject{ReasonChecksum, 7, 0x05f7, 0x05f8}},
		{"source rewritten", good,
			PacketMeta{Source: netip.MustParseAddr("192.0.2.9"), Destination: GroupIPv4, HopLimit: 255},
			Reject{ReasonChecksum, 7, 0x05f8, 0x05f0}},
		{"version 2 with a pseudo-header", append(append(slices.Clone(good2[:6]), 0x16, 0x53), good2[8:]...), v4,
			Reject{ReasonChecksum, 7, 0x1653, 0xb8eb}},
		{"vrid 0", edit(good, func(b []byte) { b[1] = 0 }), v4, Reject{ReasonVRIDZero, 0, 0, 1}},
		{"version 2, vrid 0", edit(good2, func(b []byte) { b[1] = 0 }), v4, Reject{ReasonVRIDZero, 0, 0, 1}},
		{"interval 0", edit(good, func(b []byte) { b[5] = 0 }), v4, Reject{ReasonIntervalZero, 7, 0, 1}},
		{"interval 0 with reserved bits set", edit(good, func(b []byte) {
			b[4] = 0xf0
			b[5] = 0
		}), v4, Reject{ReasonIntervalZero, 7, 0, 1}},
		{"version 2, interval 0", edit(good2, func(b []byte) { b[5] = 0 }), v4, Reject{ReasonIntervalZero, 7, 0, 1}},
		{"unknown authentication", edit(good2, func(b []byte) { b[4] = 3 }), v4, Reject{ReasonAuthType, 7, 3, 0}},
	}
}

func TestDecodeRefuses(t *testing.T) {
	for _, c := range decodeRejects() {
		t.Run(c.name, func(t *testing.T) {
			a, sum, err := Decode(c.b, c.m, nil)
			got, ok := errors.AsType[*Reject](fmt.Errorf("wrapped: %w", err))
			if !ok || *got != c.want {
				t.Fatalf("Decode() error = %+v, want %+v", got, c.want)
			}
			if !sameAdvert(a, Advert{}) || sum != 0 {
				t.Errorf("failed Decode() returned %+v, %v; want zero results", a, sum)
			}
			if !strings.Contains(err.Error(), c.want.Reason.String()) {
				t.Errorf("error %q does not contain the reason %q", err, c.want.Reason)
			}
		})
	}
}

func TestEveryReasonHasACase(t *testing.T) {
	seen := map[Reason]bool{}
	for _, c := range decodeRejects() {
		seen[c.want.Reason] = true
	}
	for _, c := range virtualRejects() {
		seen[c.want.Reason] = true
	}
	for _, r := range Reasons() {
		if !seen[r] {
			t.Errorf("reason %v has no test case, want one in decodeRejects or virtualRejects", r)
		}
	}
}

// TestIPv6PlainChecksumIsRefused checks that an IPv6 checksum must include the pseudo-header, as
// RFC 9568 requires.
func TestIPv6PlainChecksumIsRefused(t *testing.T) {
	b := slices.Clone(referencePackets[2].message)
	m := referencePackets[2].meta
	b[6] = 0
	b[7] = 0
	binary.BigEndian.PutUint16(b[6:], checksum.Sum(0).Add(b).Checksum())
	_, _, err := Decode(b, m, nil)
	if r, ok := errors.AsType[*Reject](err); !ok || r.Reason != ReasonChecksum {
		t.Fatalf("Decode(IPv6 advert with a plain checksum) error = %v, want reason %v", err, ReasonChecksum)
	}
}

// TestReservedBitsAreIgnored checks that reserved bits are ignored on receipt, although the
// checksum covers them (RFC 9568, section 5.2.6).
func TestReservedBitsAreIgnored(t *testing.T) {
	b := slices.Clone(referencePackets[1].message)
	m := referencePackets[1].meta
	b[4] |= 0xf0
	a, _, err := Decode(fixChecksum(b, m), m, nil)
	must.Do(t, err)
	if !sameAdvert(a, referencePackets[1].advert) {
		t.Errorf("Decode() with reserved bits set = %+v, want %+v", a, referencePackets[1].advert)
	}
}

// TestReasonNames checks that every reason has a unique lower-case name, since the names are metric
// labels.
func TestReasonNames(t *testing.T) {
	label := regexp.MustCompile(`^[a-z0-9]+(-[a-z0-9]+)*$`)
	seen := map[string]bool{}
	for r := Reason(1); r < reasonEnd; r++ {
		if name := r.String(); !label.MatchString(name) || seen[name] {
			t.Errorf("Reason(%d).String() = %q, want a unique kebab-case label", r, name)
		}
		seen[r.String()] = true
	}
	for _, r := range []Reason{0, reasonEnd} {
		if got, want := r.String(), fmt.Sprintf("reason(%d)", r); got != want {
			t.Errorf("invalid Reason prints as %q, want %q", got, want)
		}
	}
}
