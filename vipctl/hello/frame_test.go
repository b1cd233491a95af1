package hello

import (
	"errors"
	"net/netip"
	"reflect"
	"slices"
	"testing"
)

func TestFrame(t *testing.T) {
	h := Hello{Cluster: 0x01020304, From: 5, Hears: []ShortID{6, 1 << 31}}
	b := h.Append(nil)
	want := []byte{'q', 'H', 1, 2, 1, 2, 3, 4, 0, 0, 0, 5, 0, 0, 0, 6, 0x80, 0, 0, 0}
	if !slices.Equal(b, want) {
		t.Fatalf("Append() =\n %x, want\n %x", b, want)
	}
	if got, err := Parse(append(b, make([]byte, 26)...)); err != nil || !reflect.DeepEqual(got, h) {
		t.Errorf("Parse(padded frame) = %+v, %v; want %+v", got, err, h)
	}
	full := h
	full.Silent = []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("2001:db8::1")}
	if got, err := Parse(append(full.Append(nil), 0)); err != nil || !reflect.DeepEqual(got, full) {
		t.Errorf("Parse(frame with unreachable VIPs) = %+v, %v; want %+v", got, err, full)
	}
	for _, extended := range []Hello{h, full} {
		extended.Extension = []byte{1, 2, 0}
		if got, err := Parse(append(extended.Append(nil), 0)); err != nil || !reflect.DeepEqual(got, extended) {
			t.Errorf("Parse(frame with an extension) = %+v, %v; want %+v", got, err, extended)
		}
	}
	for n := range b {
		if got, err := Parse(b[:n]); !errors.Is(err, ErrMalformed) {
			t.Errorf("Parse(first %d of %d bytes) = %+v, %v; want ErrMalformed", n, len(b), got, err)
		}
	}
	h.Hears = make([]ShortID, 300)
	if len(h.Append(nil)) != headerLen+MaxPeers*tagLen {
		t.Errorf("Append() with 300 peers = %d bytes, want %d, for MaxPeers",
			len(h.Append(nil)), headerLen+MaxPeers*tagLen)
	}
}

// FuzzParse checks that every accepted hello survives a round trip.
func FuzzParse(f *testing.F) {
	f.Add(Hello{Cluster: 1, From: 2}.Append(nil))
	f.Add(Hello{Cluster: 1, From: 2, Hears: []ShortID{3, 4}}.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		h, err := Parse(b)
		if err != nil {
			if !errors.Is(err, ErrMalformed) {
				t.Fatalf("Parse() error = %v, want one that wraps ErrMalformed", err)
			}
			return
		}
		if again, err := Parse(h.Append(nil)); err != nil || !reflect.DeepEqual(again, h) {
			t.Fatalf("Parse(re-encoded hello) = %+v, %v; want %+v", again, err, h)
		}
	})
}
