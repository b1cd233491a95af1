package vrrpcompat

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

func randomAddr(r *rand.Rand, f Family) netip.Addr {
	var b [16]byte
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	if f == IPv4 {
		b[0] |= 1 // avoid 0.0.0.0, which is not a valid source
		return netip.AddrFrom4([4]byte(b[:4]))
	}
	b[0] |= 1
	return netip.AddrFrom16(b)
}

func randomAdvert(r *rand.Rand, f Family) Advert {
	a := Advert{
		Version:  V3,
		VRID:     VRID(1 + r.IntN(255)),
		Priority: Priority(r.IntN(256)),
		Interval: Centis(1 + r.IntN(4095)),
	}
	if f == IPv4 && r.IntN(2) == 0 {
		a.Version, a.Interval = V2, centisPerSecond*Centis(1+r.IntN(255))
		if r.IntN(2) == 0 {
			a.Auth.Type = AuthSimple
			binary.BigEndian.PutUint64(a.Auth.Data[:], r.Uint64())
		}
	}
	n := 1 + r.IntN(4)
	if r.IntN(20) == 0 {
		n = MaxAddresses
	}
	for range n {
		a.Addresses = append(a.Addresses, randomAddr(r, f))
	}
	return a
}

// TestRoundTrip checks that decoding an encoded advert yields the same advert and checksum variant,
// and that flipping any single bit, even a reserved one, causes a rejection. A third of the cases
// use unicast, which has an additional variant.
func TestRoundTrip(t *testing.T) {
	const seed = 9568
	r := rand.New(rand.NewPCG(seed, 0))
	for i := range 5000 {
		f := Family(1 + r.IntN(2))
		sum := Checksum(1 + r.IntN(3))
		a := randomAdvert(r, f)
		m := PacketMeta{
			Source:      randomAddr(r, f),
			Destination: f.Group(),
			HopLimit:    255,
			Unicast:     HopLimitRange{255, 255},
		}
		if r.IntN(3) == 0 {
			m.Destination = randomUnicast(r, f)
		}
		b, err := a.AppendTo(nil, m.Source, m.Destination, sum)
		if err != nil {
			t.Fatalf("seed %d, advert %d: AppendTo() error = %v, want nil", seed, i, err)
		}
		got, gotSum, err := Decode(b, m, nil)
		if err != nil || !sameAdvert(got, a) {
			t.Fatalf("seed %d, advert %d: Decode(encoded advert) = %+v, %v; want %+v, nil", seed, i, got, err, a)
		}
		if want := expectedVariant(a, m, sum, len(b)); gotSum != want {
			t.Fatalf("seed %d, advert %d: Decode() checksum variant = %v, want %v", seed, i, gotSum, want)
		}
		bit := r.IntN(len(b) * 8)
		b[bit/8] ^= 1 << (bit % 8)
		if got, _, err := Decode(b, m, nil); err == nil {
			t.Fatalf("seed %d, advert %d: Decode() with bit %d flipped = %+v, want an error", seed, i, bit, got)
		}
	}
}

func randomUnicast(r *rand.Rand, f Family) netip.Addr {
	for {
		if a := randomAddr(r, f); !a.IsMulticast() && a != broadcast {
			return a
		}
	}
}

// expectedVariant returns the checksum variant that Decode should report for an advert encoded with
// sum: the first variant that yields the same checksum. It is independent of verifyChecksum.
func expectedVariant(a Advert, m PacketMeta, sum Checksum, length int) Checksum {
	if a.Version == V2 {
		return ChecksumPlain
	}
	if m.Source.Is6() {
		return ChecksumPseudoHeader
	}
	covered := map[Checksum]uint16{
		ChecksumPseudoHeader:      withPseudoHeader(0, m.Source, m.Destination, length).Checksum(),
		ChecksumPlain:             0, // adding either zero to a sum that is not zero changes nothing
		ChecksumGroupPseudoHeader: withPseudoHeader(0, m.Source, GroupIPv4, length).Checksum(),
	}
	for _, variant := range []Checksum{ChecksumPseudoHeader, ChecksumPlain, ChecksumGroupPseudoHeader} {
		if covered[variant] == covered[sum] {
			return variant
		}
	}
	return 0
}

// TestChecksumVariantsCoincide covers address pairs whose pseudo-header sums to zero, so that both
// variants produce the same bytes.
func TestChecksumVariantsCoincide(t *testing.T) {
	a := Advert{V3, 7, PriorityDefault, 100, Auth{}, addrs("192.0.2.10")}
	from := netip.MustParseAddr("31.0.0.113") // 1f00+0071+e000+0012+0070+000c = ffff
	plain, err := a.AppendTo(nil, from, GroupIPv4, ChecksumPlain)
	must.Do(t, err)
	pseudo, err := a.AppendTo(nil, from, GroupIPv4, ChecksumPseudoHeader)
	if err != nil || !bytes.Equal(plain, pseudo) {
		t.Fatalf("AppendTo(ChecksumPseudoHeader) = %x, %v; want the same bytes as with ChecksumPlain, %x",
			pseudo, err, plain)
	}
	if _, sum, err := Decode(plain, PacketMeta{Source: from, Destination: GroupIPv4, HopLimit: 255}, nil); err != nil ||
		sum != ChecksumPseudoHeader {
		t.Errorf("Decode() with coinciding variants = variant %v, error %v; want %v, nil",
			sum, err, ChecksumPseudoHeader)
	}
}

// TestBothZeroChecksums checks that a zero checksum is accepted as 0x0000 and as 0xffff, the two
// zeros of one's complement.
func TestBothZeroChecksums(t *testing.T) {
	a := Advert{V3, 7, PriorityDefault, 100, Auth{}, addrs("192.0.170.146")} // 5777 + (aa92 - 020a) = ffff
	from := referencePackets[0].meta.Source
	b, err := a.AppendTo(nil, from, GroupIPv4, ChecksumPlain)
	if err != nil || b[6] != 0 || b[7] != 0 {
		t.Fatalf("AppendTo() = %x, %v; want a zero checksum in bytes 6 and 7", b, err)
	}
	for _, zero := range []byte{0x00, 0xff} {
		b[6] = zero
		b[7] = zero
		if _, sum, err := Decode(b, referencePackets[0].meta, nil); err != nil || sum != ChecksumPlain {
			t.Errorf("Decode() with both checksum bytes %#x = variant %v, error %v; want %v, nil",
				zero, sum, err, ChecksumPlain)
		}
	}
}

func TestAppendToRefuses(t *testing.T) {
	from4 := netip.MustParseAddr("192.0.2.1")
	from6 := netip.MustParseAddr("fe80::1")
	good := Advert{V3, 7, PriorityDefault, 100, Auth{}, addrs("192.0.2.10")}
	with := func(f func(a *Advert)) Advert { a := good; f(&a); return a }
	cases := []struct {
		name     string
		a        Advert
		from, to netip.Addr
		sum      Checksum
		want     string
	}{
		{"vrid 0", with(func(a *Advert) { a.VRID = 0 }), from4, GroupIPv4, ChecksumPlain, "vrid is 0"},
		{"interval 0", with(func(a *Advert) { a.Interval = 0 }), from4, GroupIPv4, ChecksumPlain,
			"interval is 0 cs, must be 1 to 4095"},
		{"interval of 13 bits", with(func(a *Advert) { a.Interval = 4096 }), from4, GroupIPv4, ChecksumPlain,
			"interval is 4096 cs"},
		{"no address", with(func(a *Advert) { a.Addresses = nil }), from4, GroupIPv4, ChecksumPlain,
			"0 virtual addresses"},
		{"256 addresses", with(func(a *Advert) { a.Addresses = slices.Repeat(a.Addresses, 256) }), from4, GroupIPv4,
			ChecksumPlain, "256 virtual addresses, must be 1 to 255"},
		{"other family's address", with(func(a *Advert) { a.Addresses = addrs("192.0.2.10", "fe80::7") }), from4,
			GroupIPv4, ChecksumPlain, "fe80::7 is not of family ipv4"},
		{"no version", with(func(a *Advert) { a.Version = 0 }), from4, GroupIPv4, ChecksumPlain,
			"VRRP version(0) does not support"},
		{"version 4", with(func(a *Advert) { a.Version = 4 }), from4, GroupIPv4, ChecksumPlain,
			"VRRP version(4) does not support"},
		{"version 2 for ipv6", Advert{V2, 7, PriorityDefault, 100, Auth{}, addrs("fe80::7")}, from6, GroupIPv6,
			ChecksumPlain,
			"VRRP 2 does not support ipv6"},
		{"version 2 with half a second", with(func(a *Advert) {
			a.Version = V2
			a.Interval = 50
		}), from4, GroupIPv4, ChecksumPlain, "interval is 50 cs, must be whole seconds"},
		{"version 2 with 256 seconds", with(func(a *Advert) {
			a.Version = V2
			a.Interval = 25600
		}), from4, GroupIPv4, ChecksumPlain, "1 to 255"},
		{"version 2 with interval 0", with(func(a *Advert) {
			a.Version = V2
			a.Interval = 0
		}), from4, GroupIPv4, ChecksumPlain, "interval is 0 cs"},
		{"version 3 with a password", with(func(a *Advert) { a.Auth.Type = AuthSimple }), from4, GroupIPv4,
			ChecksumPlain,
			"version 3 has no authentication"},
		{"version 2 with an ah type", with(func(a *Advert) {
			a.Version = V2
			a.Auth.Type = AuthAH
		}), from4, GroupIPv4, ChecksumPlain, "authentication type ah cannot be sent"},
		{"version 2 with authentication data but no type", with(func(a *Advert) {
			a.Version = V2
			a.Auth.Data[0] = 1
		}), from4, GroupIPv4, ChecksumPlain, "authentication data without a type"},
		{"zero address", with(func(a *Advert) { a.Addresses = []netip.Addr{{}} }), from4, GroupIPv4, ChecksumPlain,
			"is not of family ipv4"},
		{"zone", with(func(a *Advert) { a.Addresses = addrs("fe80::7%eth0") }), from6, GroupIPv6, ChecksumPlain,
			"has a zone"},
		{"no checksum variant", good, from4, GroupIPv4, 0, "checksum form checksum(0)"},
		{"unknown checksum variant", good, from4, GroupIPv4, 4, "checksum form checksum(4)"},
		{"source and destination of different families", good, from4, GroupIPv6, ChecksumPlain, "one family"},
		{"unspecified source", good, netip.IPv4Unspecified(), GroupIPv4, ChecksumPlain, "one family"},
		{"no source", good, netip.Addr{}, netip.Addr{}, ChecksumPlain, "one family"},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			before := []byte("kept")
			b, err := c.a.AppendTo(before, c.from, c.to, c.sum)
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("AppendTo() error = %v, want one containing %q", err, c.want)
			}
			if string(b) != "kept" {
				t.Errorf("failed AppendTo() returned %q, want dst unchanged (%q)", b, "kept")
			}
		})
	}
}

func TestCodecDoesNotAllocate(t *testing.T) {
	for _, g := range referencePackets {
		buf := make([]byte, 0, MaxLen)
		into := make([]netip.Addr, 0, MaxAddresses)
		encode := testing.AllocsPerRun(100, func() {
			must.Get(g.advert.AppendTo(buf, g.meta.Source, g.meta.Destination, g.sum))(t)
		})
		decode := testing.AllocsPerRun(100, func() {
			if _, _, err := Decode(g.message, g.meta, into); err != nil {
				t.Fatal(err)
			}
		})
		if encode != 0 || decode != 0 {
			t.Errorf("%s: %v allocations to encode, %v to decode; want none", g.name, encode, decode)
		}
	}
}

// TestDecodeIgnoresZones checks that address zones, which are local to a host and not part of the
// packet, have no effect.
func TestDecodeIgnoresZones(t *testing.T) {
	g := referencePackets[2]
	m := g.meta
	m.Source = m.Source.WithZone("eth0")
	m.Destination = m.Destination.WithZone("eth0")
	if a, _, err := Decode(g.message, m, nil); err != nil || !sameAdvert(a, g.advert) {
		t.Errorf("Decode() with zoned addresses = %+v, %v; want %+v, nil", a, err, g.advert)
	}
}

// TestDecodeReadsAnAHType checks that a known but unsupported authentication type is decoded, so
// that the rejection can name it.
func TestDecodeReadsAnAHType(t *testing.T) {
	b := bytes.Clone(referencePackets[3].message)
	b[4] = byte(AuthAH)
	b[19] = 9
	a, _, err := Decode(fixChecksum(b, referencePackets[3].meta), referencePackets[3].meta, nil)
	if want := (Auth{AuthAH, [8]byte{7: 9}}); err != nil || a.Auth != want {
		t.Errorf("Decode() of an AH advert = auth %v, data %v, error %v; want %v, %v, nil",
			a.Auth, a.Auth.Data, err, want, want.Data)
	}
}
