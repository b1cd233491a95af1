// Package slicesx compares, searches and converts lists of things.
package slicesx

import "slices"

// Set returns the elements of a list as the keys of a map.
func Set[T comparable](s []T) map[T]bool {
	set := make(map[T]bool, len(s))
	for _, v := range s {
		set[v] = true
	}
	return set
}

// manyPairs is the number of pairs above which a map is faster than comparing each element with each.
const maxLinearPairs = 256

// Minus returns the elements of the first list that are not in the second.
func Difference[T comparable](s, exclude []T) []T {
	isExcluded := func(v T) bool { return slices.Contains(exclude, v) }
	if len(s)*len(exclude) > maxLinearPairs {
		excluded := Set(exclude)
		isExcluded = func(v T) bool { return excluded[v] }
	}
	var out []T
	for _, v := range s {
		if !isExcluded(v) {
			out = append(out, v)
		}
	}
	return out
}

// Find returns the first element that matches, or a zero one if there is none.
func Find[T any](s []T, match func(T) bool) (first T, found bool) {
	if i := slices.IndexFunc(s, match); i >= 0 {
		return s[i], true
	}
	return first, false
}

// Map returns what f makes of each element. The result is never nil, so JSON has it as a list.
func Map[T, U any](s []T, f func(T) U) []U {
	out := make([]U, len(s))
	for i, v := range s {
		out[i] = f(v)
	}
	return out
}
