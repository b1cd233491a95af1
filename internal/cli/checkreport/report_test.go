package checkreport

import (
	"crypto/ed25519"
	"encoding/json"
	"net/netip"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/cli/timing"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/preflight"
	"github.com/quorate/quorate/internal/token"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestFindingsAreListedTwice checks that each finding is also in the older list of errors or warnings.
func TestFindingsAreListedTwice(t *testing.T) {
	r := New(preflight.Result{File: "f", Findings: []preflight.Finding{
		{Finding: diagnose.Finding{ID: "script", Message: "odd"}, Detail: &config.Error{Text: "odd"}},
		{Finding: diagnose.Finding{ID: "config", Message: "wrong"}, IsError: true,
			Detail: &config.Error{Text: "wrong"}},
	}}, timing.Disks{})
	want := `{"ok":false,"starts":false,"file":"f","warnings":["odd"],"errors":[{"text":"wrong"}],"findings":[` +
		`{"id":"script","level":"warning","what":"odd"},{"id":"config","level":"error","what":"wrong"}]}`
	if got := string(must.Get(json.Marshal(r))(t)); got != want {
		t.Errorf("the JSON of New() = %s, want %s", got, want)
	}
}

func TestWitnessInPlan(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public().(ed25519.PublicKey)
	tok := token.NewWitness(netip.MustParseAddrPort("198.51.100.7:7950"), key, token.Ticket{})
	text := "cluster: prod\nnode: n1\naddress: 10.0.0.1:7950\npeers: [10.0.0.1:7950, 10.0.0.2:7950]\nkey_file: /k\n" +
		"witness: " + tok.String() + "\nvips: {web: {addresses: [10.0.0.200/24]}}\n"
	cfg := must.Get(config.Parse("a file", []byte(text)))(t)
	for want, measured := range map[string]preflight.WitnessLatency{
		"this lease allows a one-way latency of up to 41.6 ms": {},
		"one-way latency 50.5 ms; minimum lease 303 ms":        {OneWayMS: 50.5, MinLeaseMS: 303},
	} {
		got := New(preflight.Result{Valid: true, Config: cfg, Witness: measured}, timing.Disks{}).Plan.Text()
		if !strings.Contains(got, "witness 198.51.100.7:7950: "+want+"\n") {
			t.Errorf("the plan for the latency %+v is\n%s\nwant it to contain %q", measured, got, want)
		}
	}
}
