package preflight

import (
	"crypto/ed25519"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/token"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestWitnessLatency checks the minimum lease and the warnings for several witness latencies. The lease must
// be at least six times the one-way latency.
func TestWitnessLatency(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public().(ed25519.PublicKey)
	tok := token.NewWitness(netip.MustParseAddrPort("198.51.100.7:7950"), key, token.Ticket{})
	text := "cluster: prod\nnode: n1\naddress: 10.0.0.1:7950\npeers: [10.0.0.1:7950, 10.0.0.2:7950]\nkey_file: /k\n" +
		"witness: " + tok.String() + "\nvips: {web: {addresses: [10.0.0.200/24]}}\n"
	for name, tc := range map[string]struct {
		lease, warning string
		trip           time.Duration // round-trip time
		want           WitnessLatency
	}{
		"near": {
			trip: 20 * time.Millisecond,
			want: WitnessLatency{OneWayMS: 10, MinLeaseMS: 60},
		},
		"at the limit": {
			lease: "lease: 300ms\n",
			trip:  100 * time.Millisecond,
			want:  WitnessLatency{OneWayMS: 50, MinLeaseMS: 300},
		},
		"too far": {
			lease: "lease: 300ms\n",
			trip:  101 * time.Millisecond,
			want:  WitnessLatency{OneWayMS: 50.5, MinLeaseMS: 303},
			warning: "a file:8:8: lease: is too short for the witness: the one-way latency is 50.5 ms, " +
				"and the lease must be at least 6 times that, got 300ms; write 310ms or more",
		},
		"too far for the default": {
			trip:    101 * time.Millisecond,
			want:    WitnessLatency{OneWayMS: 50.5, MinLeaseMS: 303},
			warning: "a file: lease: is too short for the witness",
		},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := must.Get(config.Parse("a file", []byte(text+tc.lease)))(t)
			var r Result
			r.recordWitnessLatency(cfg, tc.trip)
			if r.Witness != tc.want || r.errorCount() > 0 {
				t.Errorf("recordWitnessLatency(%v) recorded %+v and %d errors, want %+v and none",
					tc.trip, r.Witness, r.errorCount(), tc.want)
			}
			got := strings.Join(messages(r), "\n")
			if (got == "") != (tc.warning == "") || !strings.Contains(got, tc.warning) {
				t.Errorf("witness warnings = %q, want them to contain %q (none if that is empty)", got, tc.warning)
			}
		})
	}
}
