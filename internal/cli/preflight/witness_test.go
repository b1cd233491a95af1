package preflight

import (
	"crypto/ed25519"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/token/witnesstoken"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestWitnessLatency checks the plan and the warnings for several witness latencies. The lease must
// be at least six times the one-way latency.
func TestWitnessLatency(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public().(ed25519.PublicKey)
	token := witnesstoken.New(netip.MustParseAddrPort("198.51.100.7:7950"), key, witnesstoken.Ticket{})
	text := "cluster: prod\nnode: n1\naddress: 10.0.0.1:7950\npeers: [10.0.0.1:7950, 10.0.0.2:7950]\nkey_file: /k\n" +
		"witness: " + token.String() + "\nvips: {web: {addresses: [10.0.0.200/24]}}\n"
	for name, tc := range map[string]struct {
		lease, plan, warning string
		trip                 time.Duration // round-trip time; zero if it was not measured
	}{
		"not measured": {plan: "witness 198.51.100.7:7950: this lease allows a one-way latency of up to 41.6 ms\n"},
		"near": {
			trip: 20 * time.Millisecond,
			plan: "witness 198.51.100.7:7950: one-way latency 10 ms; minimum lease 60 ms\n",
		},
		"at the limit": {
			lease: "lease: 300ms\n",
			trip:  100 * time.Millisecond,
			plan:  "one-way latency 50 ms; minimum lease 300 ms\n",
		},
		"too far": {
			lease: "lease: 300ms\n",
			trip:  101 * time.Millisecond,
			plan:  "one-way latency 50.5 ms; minimum lease 303 ms\n",
			warning: "a file:8:8: lease: is too short for the witness: the one-way latency is 50.5 ms, " +
				"and the lease must be at least 6 times that, got 300ms; write 310ms or more",
		},
		"too far for the default": {
			trip:    101 * time.Millisecond,
			plan:    "minimum lease 303 ms\n",
			warning: "a file: lease: is too short for the witness",
		},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := must.Get(config.Parse("a file", []byte(text+tc.lease)))(t)
			r := Report{Plan: newPlan(cfg, nil)}
			if tc.trip != 0 {
				r.recordWitnessLatency(cfg, tc.trip)
			}
			if got := r.Plan.Text(); !strings.Contains(got, tc.plan) {
				t.Errorf("the plan is\n%s\nwant it to contain %q", got, tc.plan)
			}
			got := strings.Join(r.Warnings, "\n")
			if (got == "") != (tc.warning == "") || !strings.Contains(got, tc.warning) {
				t.Errorf("witness warnings = %q, want them to contain %q (none if that is empty)", got, tc.warning)
			}
		})
	}
}
