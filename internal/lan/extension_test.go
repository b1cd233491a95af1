package lan

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/quorate/quorate/vipctl/hello"
)

var (
	sampleBurstFrame = burstFrame{from: 2, received: []hello.ShortID{1, 3}}
	sampleLossFrame  = lossFrame{node: 2, port: 7, seq: 9, suspects: []suspect{{8, 0}, {9, 100}}}
)

// checkExtension checks that every accepted frame survives a round trip.
func checkExtension(t *testing.T, b []byte) {
	if f, ok := decodeBurstFrame(b); ok {
		f.received = f.received[:min(len(f.received), hello.MaxPeers)]
		if again, ok := decodeBurstFrame(f.encode()); !ok || !reflect.DeepEqual(again, f) {
			t.Errorf("decodeBurstFrame(%x) after encoding again = %+v, %t; want %+v", b, again, ok, f)
		}
	}
	if f, ok := decodeLossFrame(b); ok {
		if again, ok := decodeLossFrame(f.encode()); !ok || !reflect.DeepEqual(again, f) {
			t.Errorf("decodeLossFrame(%x) after encoding again = %+v, %t; want %+v", b, again, ok, f)
		}
		if slices.ContainsFunc(f.suspects, func(s suspect) bool { return s.percent > 100 }) {
			t.Errorf("decodeLossFrame(%x) = %+v, want no loss above 100%%", b, f)
		}
	}
}

func FuzzExtension(f *testing.F) {
	f.Add(sampleBurstFrame.encode())
	f.Add(sampleLossFrame.encode())
	f.Fuzz(checkExtension)
}

func TestDamagedExtensions(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for range 5000 {
		for _, b := range [][]byte{sampleBurstFrame.encode(), sampleLossFrame.encode()} {
			b = append(b, make([]byte, rng.IntN(400))...)
			for range rng.IntN(4) {
				b[rng.IntN(min(len(b), 24))] = byte(rng.Uint32())
			}
			checkExtension(t, b[:rng.IntN(len(b)+1)])
		}
	}
}

func TestDecodeTruncatedFrame(t *testing.T) {
	b := burstFrame{from: 1}.encode()
	for n := range len(b) {
		if f, ok := decodeBurstFrame(b[:n]); ok {
			t.Errorf("decodeBurstFrame(%x) = %v, want it rejected", b[:n], f)
		}
	}
	b = sampleLossFrame.encode()
	for n := range len(b) {
		if f, ok := decodeLossFrame(b[:n]); ok {
			t.Errorf("decodeLossFrame(%x) = %v, want it rejected", b[:n], f)
		}
	}
}
