package gossip

import (
	"net/netip"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// Doctor probes reach their handler, and are not counted as foreign if there is none.
func TestSurvey(t *testing.T) {
	delivered := make(chan string, 10)
	cfg, n := prepare(t, "127.0.0.1", 1)
	cfg.Survey = func(from netip.AddrPort, payload []byte) { delivered <- from.String() + " " + string(payload) }
	run(t, cfg, n)
	must.Do(t, n.SendDoctorProbe(n.addr, []byte("a test")))
	n.waitFor(t, "the probe", func() bool { return len(delivered) > 0 })
	if got, want := <-delivered, n.addr.String()+" a test"; got != want {
		t.Errorf("Survey handler received %q, want %q", got, want)
	}
	if len(n.RejectedCounts()) > 0 && n.RejectedCounts()[RejectMessageType] > 0 {
		t.Errorf("RejectedCounts() after a probe = %v, want no unknown kinds", n.RejectedCounts())
	}
}

func TestPacketLength(t *testing.T) {
	four := netip.MustParseAddr("10.0.0.1")
	six := netip.MustParseAddr("2001:db8::1")
	// The terms are the IP and UDP headers, the label, encryption, memberlist's type and the
	// envelope.
	if got, want := PacketLength("demo", four, 1200), 20+8+(2+4)+29+1+(2+4+2)+1200; got != want {
		t.Errorf("PacketLength(IPv4) = %d, want %d", got, want)
	}
	if got, want := PacketLength("demo", six, 1200), 40+8+(2+4)+29+1+(2+16+2)+1200; got != want {
		t.Errorf("PacketLength(IPv6) = %d, want %d", got, want)
	}
}
