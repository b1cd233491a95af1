// Package enum gives the values of an enumeration their names.
package enum

import "fmt"

// Name returns the name of a value. The first name is that of 1. A value that has no name becomes "kind(7)".
func Name[T ~uint8](v T, kind string, names ...string) string {
	if v == 0 || int(v) > len(names) {
		return fmt.Sprintf("%s(%d)", kind, uint8(v))
	}
	return names[v-1]
}
