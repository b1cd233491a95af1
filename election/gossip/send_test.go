package gossip

import (
	"bytes"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// Payloads that are sent together arrive in order, and in one packet if they fit. That also holds
// if memberlist receives the packet, as in earlier versions.
func TestSendTogether(t *testing.T) {
	a, wire := startTapped(t, 1)
	surveys := make(chan string, 1)
	cfg, b := prepare(t, "127.0.0.1", 2)
	cfg.Survey = func(_ netip.AddrPort, payload []byte) { surveys <- string(payload) }
	run(t, cfg, b)

	long := strings.Repeat("x", MaxPayload)
	payloads := [][]byte{[]byte("one"), []byte("two"), []byte(long), []byte("three"), []byte("four")}
	must.Do(t, a.SendBatch(b.addr, payloads))
	b.waitFor(t, "all payloads of the batch", b.received(5))
	for i, got := range b.all() {
		if got.from != a.addr || got.payload != string(payloads[i]) {
			t.Errorf("payload %d of the batch has %d bytes from %s, want the %d bytes sent by %s",
				i, len(got.payload), got.from, len(payloads[i]), a.addr)
		}
	}
	packets := wire.all()
	if len(packets) != 3 {
		t.Errorf("SendBatch sent %d packets, want 3", len(packets))
	}
	for i, packet := range packets {
		if length := len(packet) + 40 + 8; i != 1 && length > 1280 { // the long payload has its own packet
			t.Errorf("IP packet with several messages has %d bytes, want at most 1280", length)
		}
	}

	// A packet that contains anything other than lease datagrams goes through memberlist.
	leases, _ := wrapPayloads(a.envelope, b.addr, [][]byte{[]byte("five")})
	others, _ := wrapPayloads(appendEnvelope(nil, kindSurvey, a.addr), b.addr, [][]byte{[]byte("a test")})
	mixed := seal((*a.ciphers.Load())[0], a.label, cfg.Cluster, packMessages(slices.Concat(leases, others))[0])
	must.Get(wire.WriteToUDPAddrPort(mixed, b.addr))(t)
	b.waitFor(t, "both parts of the packet", func() bool { return b.received(6)() && len(surveys) == 1 })
	if got := b.all()[5].payload; got != "five" {
		t.Errorf("lease payload of the mixed packet = %q, want \"five\"", got)
	}
}

func TestSendRejectsOversizedPayload(t *testing.T) {
	cfg, a := prepare(t, "127.0.0.1", 1)
	run(t, cfg, a)
	err := a.SendBatch(a.addr, [][]byte{make([]byte, hardMaxPayload+1), []byte("fits"), make([]byte, hardMaxPayload)})
	if err == nil || !strings.Contains(err.Error(), "the maximum datagram size is 5120") {
		t.Errorf("SendBatch() with an oversized payload = %v, want an error that names the maximum size of 5120", err)
	}
	a.waitFor(t, "the payloads that fit", a.received(2))
}

// FuzzDecodeCompound checks that decoding any packet either fails or returns parts of it, and that
// packed messages survive a round trip.
func FuzzDecodeCompound(f *testing.F) {
	f.Add([]byte{msgTypeCompound, 2, 0, 1, 0, 2, 8, 8, 1}, uint8(1))
	f.Add([]byte{msgTypeCompound, 2, 0, 1}, uint8(3))
	f.Add([]byte{msgTypeUser, 1, 2, 3}, uint8(0))
	f.Fuzz(func(t *testing.T, b []byte, size uint8) {
		messages, ok := decodeCompound(b)
		if total := len(slices.Concat(messages...)); ok && total > len(b) {
			t.Errorf("decodeCompound() returned %d bytes from a packet of %d, want no more than the packet has",
				total, len(b))
		}
		var given [][]byte
		for part := range slices.Chunk(b, int(size)+1) {
			given = append(given, append([]byte{msgTypeUser}, part...))
		}
		var got [][]byte
		for _, plain := range packMessages(given) {
			if len(plain) > max(maxCompoundSize, int(size)+2) {
				t.Errorf("packMessages() returned a packet of %d bytes, want at most %d",
					len(plain), max(maxCompoundSize, int(size)+2))
			}
			parts, ok := decodeCompound(plain)
			if !ok {
				t.Fatalf("decodeCompound(%x) failed on the output of packMessages, want success", plain)
			}
			got = append(got, parts...)
		}
		if !slices.EqualFunc(got, given, bytes.Equal) {
			t.Errorf("messages after packing and decoding = %x, want %x", got, given)
		}
	})
}
