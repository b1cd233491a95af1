// Package slicesx provides generic slice functions that the standard slices package lacks.
package slicesx

import "slices"

// Set returns a map in which every element of s is a key with the value true.
func Set[T comparable](s []T) map[T]bool {
	set := make(map[T]bool, len(s))
	for _, v := range s {
		set[v] = true
	}
	return set
}

// maxLinearPairs is the number of element pairs above which building a map is faster than comparing
// every pair.
const maxLinearPairs = 256

// Difference returns the elements of s that are not in exclude, in their original order.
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

// Find returns the first element of s that satisfies match. If there is none, it returns the zero
// value and false.
func Find[T any](s []T, match func(T) bool) (first T, found bool) {
	if i := slices.IndexFunc(s, match); i >= 0 {
		return s[i], true
	}
	return first, false
}

// Map returns the results of applying f to each element of s. The result is never nil, so it
// encodes as a JSON array rather than null.
func Map[T, U any](s []T, f func(T) U) []U {
	out := make([]U, len(s))
	for i, v := range s {
		out[i] = f(v)
	}
	return out
}

// GroupBy partitions the items by key, in order of first occurrence.
func GroupBy[T any, K comparable](all []T, keyOf func(T) K) (out [][]T) {
	index := map[K]int{}
	for _, item := range all {
		key := keyOf(item)
		if _, seen := index[key]; !seen {
			index[key] = len(out)
			out = append(out, nil)
		}
		out[index[key]] = append(out[index[key]], item)
	}
	return out
}

// Filter returns a new slice with the elements for which keep returns true.
func Filter[T any](all []T, keep func(T) bool) (out []T) {
	for _, v := range all {
		if keep(v) {
			out = append(out, v)
		}
	}
	return out
}
