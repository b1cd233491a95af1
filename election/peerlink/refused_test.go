package peerlink

import (
	"bytes"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRefusalLogIsRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		counter := newRefusalCounter(slog.New(slog.NewTextHandler(&out, nil)))
		for i := range 120 {
			for _, ip := range []byte{1, 2} { // ports differ from attempt to attempt
				counter.record(&RefusedError{
					Reason: KeyMismatch,
					Peer:   netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, ip}), uint16(40000+i)),
				})
			}
			time.Sleep(time.Second) // virtual
		}
		if lines := strings.Count(out.String(), "\n"); lines != 4 {
			t.Errorf("refusals of two peers logged %d lines in two minutes, want 4", lines)
		}
		if n := counter.snapshot()[KeyMismatch]; n != 240 {
			t.Errorf("count of refusals = %d, want 240", n)
		}
	})
}

// Reason names are error codes on the wire. Each must parse to its own reason and must not collide
// with another error's code.
func TestReasonNames(t *testing.T) {
	seen := map[string]bool{codeBadRequest: true, codeTooLarge: true, codeFailed: true}
	for _, c := range errorCodes {
		seen[c.code] = true
	}
	for r := KeyMismatch; r <= TooManyHandshakes; r++ {
		if back, ok := parseReason(r.String()); !ok || back != r || seen[r.String()] {
			t.Errorf("reason %d has the name %q, which parses as %d; want a unique name that parses as the same reason",
				r, r, back)
		}
		seen[r.String()] = true
	}
	if _, ok := parseReason(""); ok {
		t.Error("parseReason(\"\") succeeded, want it to fail")
	}
}
