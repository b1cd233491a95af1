package vrrpcompat

import (
	"bytes"
	"net/netip"
	"slices"
	"testing"
)

// FuzzDecode checks that an accepted advert has as many addresses as its count field, and encodes
// back to the input except for ignored fields and the checksum. That encoding must decode to the
// same advert.
func FuzzDecode(f *testing.F) {
	for _, g := range referencePackets {
		f.Add(g.message, g.meta.Source.AsSlice(), g.meta.Destination.AsSlice(), g.meta.HopLimit)
	}
	v4 := []byte{192, 0, 2, 1}
	group := GroupIPv4.AsSlice()
	add := func(message []byte) { f.Add(message, v4, group, 255) }
	// Reserved bits set.
	add([]byte{0x31, 7, 100, 1, 0xf0, 100, 0x15, 0xf7, 192, 0, 2, 10})
	// Authentication data without a type.
	add([]byte{0x21, 7, 100, 1, 0, 1, 0xb8, 0xea, 192, 0, 2, 10, 0, 0, 0, 0, 0, 0, 0, 1})
	// Authentication type AH.
	add([]byte{0x21, 7, 100, 1, 2, 1, 0xb6, 0xeb, 192, 0, 2, 10, 0, 0, 0, 0, 0, 0, 0, 0})
	// No authentication data.
	add([]byte{0x21, 7, 100, 1, 0, 1, 0xb8, 0xeb, 192, 0, 2, 10})
	// CARP.
	add(append([]byte{0x21, 7, 0, 7, 0, 1}, make([]byte, 30)...))
	// An HMAC trailer.
	add(append(slices.Clone(referencePackets[1].message), append([]byte{1}, make([]byte, 27)...)...))
	// 255 addresses.
	add(fixChecksum(append([]byte{0x31, 7, 1, 255, 0, 1}, make([]byte, 2+4*255)...), referencePackets[1].meta))
	// 255 addresses of the other family.
	f.Add(fixChecksum(append([]byte{0x31, 7, 1, 255, 0, 1}, make([]byte, 2+16*255)...), referencePackets[2].meta), v4,
		group, 1024)
	f.Fuzz(func(t *testing.T, b, source, destination []byte, hops int) {
		from, _ := netip.AddrFromSlice(source)
		to, _ := netip.AddrFromSlice(destination)
		m := PacketMeta{from, to, hops, HopLimitRange{2, 255}}
		// Mutated input rarely has a valid checksum. To reach the checks that follow it, also
		// decode the same bytes with the checksum corrected.
		checkDecodeRoundTrip(t, b, m)
		if len(b) >= HeaderLen && from.IsValid() && to.IsValid() {
			checkDecodeRoundTrip(t, fixChecksum(slices.Clone(b), m), m)
		}
	})
}

func checkDecodeRoundTrip(t *testing.T, b []byte, m PacketMeta) {
	a, sum, err := Decode(b, m, nil)
	if err != nil {
		if !sameAdvert(a, Advert{}) || sum != 0 || err.Error() == "" {
			t.Fatalf("Decode() failed with %q and returned %+v, %v; want a message and zero results", err, a, sum)
		}
		if c, ok := ParseCARP(b); err.(*Reject).Reason == ReasonCARP && (!ok || c.VHID != VRID(b[1])) {
			t.Fatalf("Decode() failed with %v, but ParseCARP() = %+v, %v; want VHID %d, true", err, c, ok, b[1])
		}
		return
	}
	family := FamilyOf(m.Source)
	unicast := m.Destination != family.Group()
	if len(a.Addresses) != int(b[3]) || a.Len() != len(b) || !unicast && m.HopLimit != 255 ||
		unicast && (m.HopLimit < 2 || m.HopLimit > 255) {
		t.Fatalf("Decode(%x) at hop limit %d accepted %d addresses in %d bytes; "+
			"want %d addresses in %d bytes, and hop limit 255 (2 to 255 for unicast)",
			b, m.HopLimit, len(a.Addresses), a.Len(), b[3], len(b))
	}
	if m.Source.IsUnspecified() || a.Auth.Type == AuthAH {
		return // such adverts can be received but not sent
	}
	again, err := a.AppendTo(nil, m.Source, m.Destination, sum)
	if err != nil {
		t.Fatalf("AppendTo(decoded advert) error = %v, want nil", err)
	}
	if want := withoutIgnored(b, again); !bytes.Equal(again, want) {
		t.Fatalf("AppendTo(decoded advert) =\n %x, want\n %x", again, want)
	}
	if b, sum2, err := Decode(again, m, nil); err != nil || sum2 != sum || !sameAdvert(a, b) {
		t.Fatalf("Decode(re-encoded advert) = %+v, %v, %v; want %+v, %v, nil", b, sum2, err, a, sum)
	}
}

// withoutIgnored returns b with the fields that a receiver ignores cleared. If that changes the
// checksum, it copies the checksum from encoded.
func withoutIgnored(b, encoded []byte) []byte {
	want := slices.Clone(b)
	ignored := false
	clear := func(i int, mask byte) {
		ignored = ignored || want[i]&mask != 0
		want[i] &^= mask
	}
	if b[0]>>4 == 3 {
		clear(4, 0xf0)
	} else if b[4] == 0 {
		for i := len(b) - AuthLen; i < len(b); i++ {
			clear(i, 0xff)
		}
	}
	if ignored || b[6] == 0xff && b[7] == 0xff {
		copy(want[6:8], encoded[6:8]) // the checksum changed, or was the other encoding of zero
	}
	return want
}

// FuzzEncode checks that Decode returns every advert that AppendTo accepts, and that AppendTo
// appends nothing on error.
func FuzzEncode(f *testing.F) {
	f.Add(uint8(3), uint8(7), uint8(100), uint16(100), uint8(0), []byte(nil), []byte{192, 0, 2, 10}, uint8(1))
	f.Add(uint8(3), uint8(255), uint8(255), uint16(4095), uint8(0), []byte(nil), make([]byte, 4*255), uint8(2))
	f.Add(uint8(2), uint8(1), uint8(0), uint16(25500), uint8(1), []byte("password"),
		[]byte{192, 0, 2, 10, 192, 0, 2, 11}, uint8(3))
	f.Add(uint8(2), uint8(0), uint8(0), uint16(0), uint8(2), []byte{1}, []byte(nil), uint8(0))
	f.Fuzz(func(t *testing.T, version, vrid, priority uint8, interval uint16, auth uint8, data, list []byte,
		sum uint8) {
		a := Advert{
			Version:  Version(version),
			VRID:     VRID(vrid),
			Priority: Priority(priority),
			Interval: Centis(interval),
			Auth:     Auth{Type: AuthType(auth)},
		}
		copy(a.Auth.Data[:], data)
		for ; len(list) >= 4; list = list[4:] {
			a.Addresses = append(a.Addresses, netip.AddrFrom4([4]byte(list)))
		}
		m := referencePackets[0].meta
		b, err := a.AppendTo([]byte("x"), m.Source, m.Destination, Checksum(sum))
		if err != nil {
			if string(b) != "x" {
				t.Fatalf("AppendTo() failed with %v and returned %q, want dst unchanged (%q)", err, b, "x")
			}
			return
		}
		got, _, err := Decode(b[1:], m, nil)
		if err != nil || !sameAdvert(got, a) || len(b) != 1+a.Len() {
			t.Fatalf("Decode(%x) = %+v, %v; want the encoded advert %+v, of %d bytes", b[1:], got, err, a, a.Len())
		}
	})
}
