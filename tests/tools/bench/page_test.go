package main

import (
	"strings"
	"testing"
)

// TestSummary_quotesTunedKeepalived checks that the summary leads with the same result for
// keepalived as the table below it.
func TestSummary_quotesTunedKeepalived(t *testing.T) {
	r := &report{}
	for who, downtime := range map[string]float64{nameQuorate: 221, nameKeepalived: 257, nameTuned: 194} {
		r.add(Series{Who: who, What: "cut", HeartbeatMS: millis(baseHeartbeat), Size: 1}, downtime)
	}
	const wantSummary = "takes 221 ms. Tuned keepalived takes 194 ms, and untuned keepalived 257 ms."
	if got := r.summary(); !strings.Contains(got, wantSummary) {
		t.Errorf("summary() = %q, want it to contain %q", got, wantSummary)
	}
	const wantCell = "| 194 ms"
	if got := r.slowerTable(); !strings.Contains(got, wantCell) {
		t.Errorf("slowerTable() = %q, want it to contain %q", got, wantCell)
	}
}
