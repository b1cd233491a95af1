package tcpsegment

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/quorate/quorate/internal/util/checksum"
)

func TestRoundTrip(t *testing.T) {
	for _, ends := range [][2]string{{"192.0.2.1:80", "192.0.2.2:4000"}, {"[2001:db8::1]:80", "[2001:db8::2]:4000"}} {
		want := Header{
			From:  netip.MustParseAddrPort(ends[0]),
			To:    netip.MustParseAddrPort(ends[1]),
			Seq:   1 << 31,
			Ack:   7,
			Flags: ACK,
		}
		packet := want.Packet()
		if got, ok := Parse(packet); !ok || got != want {
			t.Errorf("Parse = %+v, %v; want %+v", got, ok, want)
		}
		addrs, tcp := split(packet)
		if sum := checksum.Sum(protocolTCP + len(tcp)).Add(addrs).Add(tcp).Checksum(); sum != 0 {
			t.Errorf("packet from %s: verifying the TCP checksum gives %#x, want 0", want.From, sum)
		}
		if want.From.Addr().Is6() {
			packet = slices.Insert(packet, ipv6Len, protocolTCP, 0, 1, 4, 0, 0, 0, 0)
			packet[6] = 60
			if got, ok := Parse(packet); !ok || got != want {
				t.Errorf("Parse with destination options = %+v, %v; want %+v", got, ok, want)
			}
		}
		for n := range packet {
			if got, ok := Parse(packet[:n]); ok {
				t.Errorf("Parse(first %d bytes) = %+v, true; want false", n, got)
			}
		}
	}
}
