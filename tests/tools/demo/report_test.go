package main

import (
	"errors"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// TestEvaluate checks that the demo fails only for two owners or a cluster that does not recover,
// and flags everything that a busy machine can cause.
func TestEvaluate(t *testing.T) {
	for _, tt := range []struct {
		name         string
		change       func(*demoRun)
		wantOK       bool
		wantLate     int
		wantWarnings int
	}{
		{name: "idle machine", change: func(*demoRun) {}, wantOK: true},
		{
			name:     "long outage",
			change:   func(d *demoRun) { d.rows[0].Verdict.Outage = time.Second },
			wantOK:   true,
			wantLate: 1,
		},
		{name: "keepalived took over", change: func(d *demoRun) {
			d.rows[0].Verdict.KeepalivedActive = true
			d.overall.KeepalivedActive = true
		}, wantOK: true, wantWarnings: 1},
		{name: "command timed out", change: func(d *demoRun) {
			d.faultErrors = []error{errors.New("no response within 5s")}
		}, wantOK: true, wantWarnings: 1},
		{name: "probe missed the split brain of keepalived", change: func(d *demoRun) {
			d.pair.Verdict.TwoOwners = 0
		}, wantOK: true, wantWarnings: 1},
		{name: "two owners during a fault", change: func(d *demoRun) { d.rows[0].Verdict.TwoOwners = time.Millisecond }},
		{name: "two owners between faults", change: func(d *demoRun) { d.overall.TwoOwners = time.Millisecond }},
		{name: "no recovery", change: func(d *demoRun) { d.aborted = true }},
	} {
		d := &demoRun{
			pair: lab.FaultResult{Verdict: lab.Verdict{TwoOwners: 5 * time.Second}},
			rows: []lab.FaultResult{
				{MaxOutage: 400 * time.Millisecond, Verdict: lab.Verdict{Outage: 40 * time.Millisecond}},
			},
		}
		tt.change(d)
		r := &report{run: d}
		r.evaluate()
		if err := r.failure(); (err == nil) != tt.wantOK {
			t.Errorf("%s: failure() = %v, want the demo to pass: %t", tt.name, err, tt.wantOK)
		}
		if len(r.Late) != tt.wantLate || len(r.Warnings) != tt.wantWarnings {
			t.Errorf("%s: late outages = %q and warnings = %q, want %d and %d",
				tt.name, r.Late, r.Warnings, tt.wantLate, tt.wantWarnings)
		}
	}
}
