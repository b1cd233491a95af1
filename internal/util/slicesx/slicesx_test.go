package slicesx

import (
	"slices"
	"testing"
)

// TestDifference checks that the algorithms for short and for long slices give the same result.
func TestDifference(t *testing.T) {
	for _, n := range []int{4, 1000} {
		var all, even, odd []int
		for i := range n {
			all = append(all, i)
			if i%2 == 0 {
				even = append(even, i)
			} else {
				odd = append(odd, i)
			}
		}
		if got := Difference(all, even); !slices.Equal(got, odd) {
			t.Errorf("Difference(first %d integers, the even ones) = %v, want the odd ones", n, got)
		}
	}
}
