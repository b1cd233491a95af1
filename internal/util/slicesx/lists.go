// Package slicesx compares, searches and converts lists of things.
package slicesx

import "slices"

// Set returns the elements of a list as the keys of a map.
func Set[T comparable](of []T) map[T]bool {
	set := make(map[T]bool, len(of))
	for _, v := range of {
		set[v] = true
	}
	return set
}

// manyPairs is the number of pairs above which a map is faster than comparing each element with each.
const manyPairs = 256

// Minus returns the elements of the first list that are not in the second.
func Minus[T comparable](of, not []T) []T {
	has := func(v T) bool { return slices.Contains(not, v) }
	if len(of)*len(not) > manyPairs {
		there := Set(not)
		has = func(v T) bool { return there[v] }
	}
	var out []T
	for _, v := range of {
		if !has(v) {
			out = append(out, v)
		}
	}
	return out
}

// Find returns the first element that matches, or a zero one if there is none.
func Find[T any](in []T, match func(T) bool) (first T, found bool) {
	if i := slices.IndexFunc(in, match); i >= 0 {
		return in[i], true
	}
	return first, false
}

// Map returns what f makes of each element. The result is never nil, so JSON has it as a list.
func Map[T, U any](of []T, f func(T) U) []U {
	out := make([]U, len(of))
	for i, v := range of {
		out[i] = f(v)
	}
	return out
}
