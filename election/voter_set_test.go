package election

import (
	"testing"

	"github.com/quorate/quorate/fsm"
)

func TestMajorityValue(t *testing.T) {
	const none = 99 // the voter has no value
	tests := []struct {
		name   string
		values []Instant // one for each voter
		want   Instant
	}{
		{"empty set", nil, 0},
		{"one voter", []Instant{5}, 5},
		{"two voters", []Instant{5, 3}, 3},
		{"three voters", []Instant{5, 9, 3}, 5},
		{"four voters", []Instant{5, 9, 3, 7}, 5},
		{"largest set", []Instant{7, 1, 6, 2, 5, 3, 4}, 4},
		{"negative values", []Instant{0, -9, -3}, -3},
		{"a minority has no value", []Instant{-5, none, 9}, -5},
		{"half have no value", []Instant{5, none, 9, none}, 0},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var set VoterSet
			for i := range tt.values {
				set.Voters = append(set.Voters, fsm.InstanceID{byte(i)})
			}
			var got Instant
			allocs := testing.AllocsPerRun(10, func() {
				got = MajorityValue(set, func(id fsm.InstanceID) (Instant, bool) {
					return tt.values[id[0]], tt.values[id[0]] != none
				})
			})
			if got != tt.want || allocs != 0 {
				t.Errorf("MajorityValue(%v) = %d with %v allocations, want %d with none",
					tt.values, got, allocs, tt.want)
			}
		})
	}
}
