// Package enum helps to implement String methods for enumerations.
package enum

import "fmt"

// Name returns the name of v, where names[0] is the name of the value 1. A value without a name is
// formatted as kind followed by the number, as in "kind(7)".
func Name[T ~uint8](v T, kind string, names ...string) string {
	if v == 0 || int(v) > len(names) {
		return fmt.Sprintf("%s(%d)", kind, uint8(v))
	}
	return names[v-1]
}
