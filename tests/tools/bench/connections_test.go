package main

import (
	"strings"
	"testing"
)

func TestMoveRow(t *testing.T) {
	many := moveScenario{Keep: true, Connections: 50_000}
	kept := moveTrial{moveScenario: many, DowntimeMS: 9, Kept: 50_000, ActiveSurvived: true, ActivePauseMS: 21}
	broken := moveTrial{moveScenario: many, DowntimeMS: 400, TwoOwnersMS: 5, Reset: 49_000, Kept: 3}
	for _, tt := range []struct {
		trials []moveTrial
		want   string
	}{
		{
			[]moveTrial{{moveScenario: moveScenario{Connections: 10}, DowntimeMS: 8, Reset: 10}},
			"default | 10 | 8 ms (8–8) | 10 | - | -",
		},
		{
			[]moveTrial{kept, kept},
			"`keep_connections` | 50,000 | 9 ms (9–9) | 0 | 50,000 | 21 ms (21–21)",
		},
		{
			[]moveTrial{kept, broken, kept},
			"`keep_connections` | 50,000 | 9 ms (9–400); two owners for 5 ms | 0 (0–49,000) | " +
				"50,000 (3–50,000) | **lost in 1 of 3 runs**",
		},
	} {
		if got := strings.Join(new(report).moveRow(tt.trials), " | "); got != tt.want {
			t.Errorf("moveRow(%#v) = %q, want %q", tt.trials, got, tt.want)
		}
	}
}

func TestTwoOwnersInMovesFail(t *testing.T) {
	for _, ms := range []float64{0, 5} {
		r := &report{Moves: []moveTrial{{TwoOwnersMS: ms}}}
		if err := r.splitBrainError(); (err != nil) != (ms > 0) {
			t.Errorf("splitBrainError() with two owners for %v ms in a move = %v, want an error: %t", ms, err, ms > 0)
		}
	}
}
