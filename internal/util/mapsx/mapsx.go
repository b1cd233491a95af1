// Package mapsx provides generic map functions that the standard library lacks.
package mapsx

// Set sets a map entry, and allocates the map on first use. It suits maps that usually stay empty.
func Set[K comparable, V any](m *map[K]V, key K, v V) {
	if *m == nil {
		*m = map[K]V{}
	}
	(*m)[key] = v
}
