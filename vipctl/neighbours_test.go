package vipctl

import (
	"encoding/hex"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
)

func host4(i int) Neighbour {
	return Neighbour{netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}), MAC{2, 0, 0, 0, 1, byte(i)},
		time.Duration(i) * time.Second}
}

func host6(i int) Neighbour {
	return Neighbour{netip.MustParseAddr(fmt.Sprintf("2001:db8::%x", i)), MAC{2, 0, 0, 0, 1, byte(i)},
		time.Duration(i) * time.Second}
}

func prefixes(text ...string) (out []netip.Prefix) {
	for _, t := range text {
		out = append(out, netip.MustParsePrefix(t))
	}
	return out
}

// TestUnicastAnnouncementFrames compares the frames with ones written out byte by byte.
func TestUnicastAnnouncementFrames(t *testing.T) {
	pad18 := strings.Repeat("00", 18)
	checksum := sumOfHex("20010db8000000000000000000000200" + "20010db8000000000000000000000009" +
		"00000020" + "0000003a" +
		"8700000000000000" + "20010db8000000000000000000000009" + "0101020000000001")
	for name, test := range map[string]struct {
		frame func() ([]byte, error)
		want  string
	}{
		"ARP": {
			func() ([]byte, error) { return UnicastARP(vip4, mac, host4(9)) },
			"020000000109 020000000001 0806 0001 0800 06 04 0001 020000000001 c00002c8 000000000000 c0000209" + pad18},
		"NS": {
			func() ([]byte, error) { return UnicastNS(vip6, mac, host6(9)) },
			"020000000109 020000000001 86dd 60000000 0020 3a ff" +
				"20010db8000000000000000000000200 20010db8000000000000000000000009" +
				"87 00 " + checksum + " 00000000 20010db8000000000000000000000009 01 01 020000000001"},
		"NA to routers": {
			func() ([]byte, error) {
				b, err := UnsolicitedNA(vip6, mac, false, AllRouters)
				return b[:54], err
			},
			"333300000002 020000000001 86dd 60000000 0020 3a ff 20010db8000000000000000000000200 ff020000000000000000000000000002"},
	} {
		got, err := test.frame()
		if err != nil {
			t.Errorf("%s: building the frame failed with %v, want no error", name, err)
			continue
		}
		if want := strings.ReplaceAll(test.want, " ", ""); hex.EncodeToString(got) != want {
			t.Errorf("%s: frame differs:\n got %x\nwant %s", name, got, want)
		}
	}
	for name, build := range map[string]func() ([]byte, error){
		"ARP to an IPv6 neighbour": func() ([]byte, error) { return UnicastARP(vip4, mac, host6(9)) },
		"ARP for an IPv6 address":  func() ([]byte, error) { return UnicastARP(vip6, mac, host4(9)) },
		"NS to an IPv4 neighbour":  func() ([]byte, error) { return UnicastNS(vip6, mac, host4(9)) },
		"NS for an IPv4 address":   func() ([]byte, error) { return UnicastNS(vip4, mac, host6(9)) },
		"NA without an audience":   func() ([]byte, error) { return UnsolicitedNA(vip6, mac, false, 0) },
	} {
		if b, err := build(); err == nil {
			t.Errorf("%s: built the frame %x, want an error", name, b)
		}
	}
}

func TestNewest(t *testing.T) {
	moved := host4(3)
	moved.MAC = MAC{2, 0, 0, 0, 9, 9}
	moved.Age = time.Millisecond
	group := host4(4)
	group.MAC = MAC{1, 0, 0x5e, 0, 0, 1}
	got := NewestNeighbours([]Neighbour{host4(5), host4(2), host6(7), host4(3), host6(6), moved, group, {}, host4(1),
		host6(8)}, 2)
	want := []Neighbour{moved, host4(1), host6(6), host6(7)}
	if !slices.Equal(got, want) {
		t.Errorf("NewestNeighbours(limit 2) =\n %v, want\n %v", got, want)
	}
	if _, ok := MACOf(net.HardwareAddr{1, 2}); ok {
		t.Error("MACOf(two bytes) ok = true, want false")
	}
	if m, ok := MACOf(mac); !ok || m.String() != mac.String() {
		t.Errorf("MACOf(%v) = %v, %v; want the same address, true", mac, m, ok)
	}
}

func TestPlanUnicastAnnouncements(t *testing.T) {
	second := vip4.Next()
	to := []Neighbour{host4(1), host6(2), host4(3)}
	all := []UnicastAnnouncement{
		{vip4, host4(1)},
		{second, host4(1)},
		{vip6, host6(2)},
		{vip4, host4(3)},
		{second, host4(3)},
	}
	addrs := []netip.Addr{vip4, vip6, second}
	for limit := range len(all) + 2 {
		want := all[:min(limit, len(all))]
		if got := PlanUnicastAnnouncements(addrs, to, limit); !slices.Equal(got, want) {
			t.Errorf("PlanUnicastAnnouncements(limit %d) =\n %v, want\n %v", limit, got, want)
		}
	}
}

func TestNetworks(t *testing.T) {
	got := Networks(prefixes("192.0.2.200/32", "192.0.2.1/24", "fe80::1/64", "2001:db8::1/64", "127.0.0.1/8",
		"198.51.100.7/32", "2001:db8::200/128"))
	want := prefixes("192.0.2.0/24", "198.51.100.7/32", "2001:db8::/64")
	if !slices.Equal(got, want) {
		t.Errorf("Networks() = %v, want %v", got, want)
	}
	var many []netip.Prefix
	for i := range 100 {
		many = append(many, netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(i), 0, 1}), 24))
	}
	if n := len(Networks(many)); n != maxNetworks {
		t.Errorf("Networks(100 subnets) returned %d networks, want %d", n, maxNetworks)
	}
}

// TestNeighbourCache checks that neighbors reported by one host can be looked up by network, and
// expire 20 minutes after the last report.
func TestNeighbourCache(t *testing.T) {
	var cache NeighbourCache
	lan := prefixes("192.0.2.0/24", "2001:db8::/64")
	elsewhere := prefixes("198.51.100.0/24")
	gateway := Neighbour{netip.MustParseAddr("fe80::1"), MAC{2, 0, 0, 0, 1, 1}, 0}
	now := election.Instant(time.Hour)
	cache.Learn(now, LANSegment{lan, []Neighbour{host4(9), gateway}})
	cache.Learn(now, LANSegment{elsewhere, []Neighbour{{gateway.Addr, MAC{2, 0, 0, 0, 7, 7}, 0}}})
	now += election.Instant(time.Minute)
	cache.Learn(now, LANSegment{lan, []Neighbour{host4(1)}})
	onNetworks := func(at ...string) []Neighbour { return NewestNeighbours(cache.InNetworks(now, prefixes(at...)), 10) }
	gateway.Age = time.Minute
	old := host4(9)
	old.Age += time.Minute
	if got, want := onNetworks("2001:db8::/64"), []Neighbour{host4(1), gateway, old}; !slices.Equal(got, want) {
		t.Errorf("InNetworks(2001:db8::/64) = %v, want %v", got, want)
	}
	if got := onNetworks("192.0.2.200/32"); len(got) != 3 {
		t.Errorf("InNetworks(192.0.2.200/32) = %v, want the 3 neighbours of the enclosing LAN", got)
	}
	if got := onNetworks("203.0.113.0/24"); got != nil {
		t.Errorf("InNetworks(unknown LAN) = %v, want none", got)
	}
	now += election.Instant(cacheEntryTTL)
	if got := onNetworks("192.0.2.0/24"); len(got) != 1 || got[0].Addr != host4(1).Addr {
		t.Errorf("InNetworks() 20 minutes after the last report = %v, want only %v", got, host4(1).Addr)
	}
	if n := cache.Expire(now); n != 1 {
		t.Errorf("Expire() = %d remaining entries, want 1", n)
	}
	for i := range 2 * maxCacheEntries / 256 {
		var list []Neighbour
		for j := range 256 {
			list = append(list, Neighbour{vip4, MAC{2, 0, 1, 0, byte(i), byte(j)}, 0})
		}
		cache.Learn(now, LANSegment{lan, list})
	}
	if n := cache.Expire(now); n != maxCacheEntries {
		t.Errorf("the overfilled cache has %d entries, want %d", n, maxCacheEntries)
	}
}

func TestSame(t *testing.T) {
	older := host4(1)
	older.Age *= 2
	moved := host4(1)
	moved.MAC[5]++
	if !SameNeighbours([]Neighbour{host4(1), host4(2)}, []Neighbour{host4(2), older}) || !SameNeighbours(nil, nil) {
		t.Error("SameNeighbours() = false for empty lists or lists that differ only in order and age, want true")
	}
	if SameNeighbours([]Neighbour{host4(1)}, []Neighbour{moved}) || SameNeighbours([]Neighbour{host4(1)}, nil) {
		t.Error("SameNeighbours() = true for lists that differ in a MAC address or in length, want false")
	}
}

func TestSegmentEncoding(t *testing.T) {
	s := LANSegment{Networks: prefixes("192.0.2.0/24", "2001:db8::/64")}
	for i := 1; i <= MaxNeighbours; i++ {
		s.Neighbours = append(s.Neighbours, host4(i), host6(i))
	}
	const size = 1280
	parts := AppendSegment(nil, s, size)
	var got []Neighbour
	for _, p := range parts {
		part, err := DecodeSegment(p)
		if err != nil || len(p) > size || !slices.Equal(part.Networks, s.Networks) {
			t.Fatalf("message of %d bytes decodes to networks %v, error %v; want at most %d bytes and %v",
				len(p), part.Networks, err, size, s.Networks)
		}
		got = append(got, part.Neighbours...)
	}
	if !slices.Equal(got, s.Neighbours) || len(parts) != 4 {
		t.Errorf("AppendSegment() produced %d messages with neighbours %v, want 4 with %v",
			len(parts), got, s.Neighbours)
	}
	for name, empty := range map[string]LANSegment{
		"no networks":       {Neighbours: s.Neighbours},
		"no neighbours":     {Networks: s.Networks},
		"too many networks": {Networks: slices.Repeat(s.Networks, 9), Neighbours: s.Neighbours},
	} {
		if out := AppendSegment(nil, empty, size); out != nil {
			t.Errorf("AppendSegment(segment with %s) = %x, want no message", name, out)
		}
	}
	old := host4(1)
	old.Age = 1000 * time.Hour
	if p := AppendSegment(nil, LANSegment{s.Networks, []Neighbour{old}}, size); len(p) != 1 {
		t.Errorf("AppendSegment(neighbour aged 1000h) produced %d messages, want 1", len(p))
	} else if d, err := DecodeSegment(p[0]); err != nil || d.Neighbours[0].Age != maxEncodedAge {
		t.Errorf("DecodeSegment(neighbour aged 1000h) = %v, %v; want the age capped at %v", d, err, maxEncodedAge)
	}
	// A truncated message must either be rejected or decode to a prefix of the original neighbours.
	whole := parts[3]
	for n := range len(whole) {
		if d, err := DecodeSegment(whole[:n]); err == nil &&
			!slices.Equal(d.Neighbours,
				got[len(got)-len(mustDecodeSegment(t, whole).Neighbours):][:len(d.Neighbours)]) {
			t.Errorf("DecodeSegment(first %d bytes) = %v, want an error or a prefix of the original neighbours", n, d)
		}
	}
}

func mustDecodeSegment(t testing.TB, b []byte) LANSegment {
	t.Helper()
	s, err := DecodeSegment(b)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// FuzzDecodeSegment checks that every accepted segment is valid and survives a round trip.
func FuzzDecodeSegment(f *testing.F) {
	s := LANSegment{prefixes("192.0.2.0/24", "2001:db8::/64"), []Neighbour{host4(1), host6(2)}}
	f.Add(AppendSegment(nil, s, 1280)[0])
	f.Add([]byte{1, 4, 10, 0, 0, 0, 8})
	f.Add([]byte{17})
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := DecodeSegment(b)
		if err != nil {
			if s.Networks != nil || s.Neighbours != nil {
				t.Fatalf("DecodeSegment() = %v with error %v, want an empty segment on error", s, err)
			}
			return
		}
		for _, n := range s.Neighbours {
			if !n.isValid() {
				t.Fatalf("DecodeSegment() accepted the invalid neighbour %v, want an error", n)
			}
		}
		if len(s.Neighbours) > 0 {
			if again := AppendSegment(nil, s, len(b)+64); len(again) != 1 || string(again[0]) != string(b) {
				t.Fatalf("DecodeSegment(%x) = %v, which encodes to %x; want the original bytes", b, s, again)
			}
		}
		var cache NeighbourCache
		cache.Learn(0, s)
		cache.InNetworks(0, s.Networks)
	})
}

// TestClaims checks that a flood causes ten reports per second and that every claim is counted.
func TestClaims(t *testing.T) {
	var c ConflictReportLimiter
	events := 0
	counted := 0
	for i := range 30000 { // 10,000 calls per second, each for three claims
		if n, report := c.Record(election.Instant(time.Duration(i)*100*time.Microsecond), vip4, 3); report {
			events++
			counted += n
		}
	}
	if events != 30 {
		t.Errorf("Record() requested %d reports in three seconds of flood, want 30", events)
	}
	if n, report := c.Record(election.Instant(4*time.Second), vip4, 1); !report || counted+n != 90001 {
		t.Errorf("after the flood: %d claims counted, report = %v; want 90001, true", counted+n, report)
	}
	if n, report := c.Record(election.Instant(4*time.Second), vip6, 1); !report || n != 1 {
		t.Errorf("Record(another address) = %d, %v; want 1, true", n, report)
	}
	c.Keep(func(a netip.Addr) bool { return a == vip6 })
	if len(c.counters) != 1 {
		t.Errorf("counters after Keep = %v, want only the one for %v", c.counters, vip6)
	}
}
