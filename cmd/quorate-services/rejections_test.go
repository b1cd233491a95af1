package main

import (
	"testing"

	"github.com/quorate/quorate/fsm"
)

func TestWasRefused(t *testing.T) {
	why := []string{"is ineligible for this group: another host is using one of the VIPs"}
	for _, tc := range []struct {
		candidate fsm.Candidate
		want      bool
	}{
		{fsm.Candidate{Unfit: []string{"kernel-refused"}, Why: []string{"any wording"}}, true},
		{fsm.Candidate{Unfit: []string{"check-failed"}, Why: why}, false},
		{fsm.Candidate{Why: []string{"is drained"}}, false},
	} {
		if got := wasRefused(tc.candidate); got != tc.want {
			t.Errorf("wasRefused(%+v) = %t, want %t", tc.candidate, got, tc.want)
		}
	}
}
