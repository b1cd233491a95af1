package slicesx

import (
	"slices"
	"testing"
)

// Long lists are compared in another way than short ones, with the same result.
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
			t.Errorf("of %d: %v", n, got)
		}
	}
}
