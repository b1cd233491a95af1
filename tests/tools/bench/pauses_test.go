package main

import "testing"

func TestPauseCell(t *testing.T) {
	calm := pauseTrial{Survived: true, DowntimeMS: 12}
	broken := pauseTrial{Moved: true, DowntimeMS: 260, TwoOwnersMS: 55}
	for want, trials := range map[string][]pauseTrial{
		"-":       nil,
		"**yes**": {calm, calm},
		"**no**; failover; down for 260 ms; two owners for 55 ms":          {broken},
		"**1 of 2 runs**; failover; down for 260 ms; two owners for 55 ms": {broken, calm},
	} {
		if got := pauseCell(trials); got != want {
			t.Errorf("pauseCell(%+v) = %q, want %q", trials, got, want)
		}
	}
}

func TestTwoOwnersInPausesFail(t *testing.T) {
	for _, c := range pauseContenders {
		r := &report{Pauses: []pauseTrial{{Who: c.name, TwoOwnersMS: 5}}}
		if err, isQuorate := r.splitBrainError(), c.advert == 0; (err != nil) != isQuorate {
			t.Errorf("splitBrainError() with two owners under %q = %v, want an error: %t", c.name, err, isQuorate)
		}
	}
}
