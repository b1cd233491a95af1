package fsm

import "testing"

func TestGateIn(t *testing.T) {
	for gate, first := range map[Gate]uint8{
		gateVersionedSnapshots: 1,
		gateBGP:                2, // levels 2 and 3 are equivalent to level 4
		gateConfigParts:        5,
		gateCappedOutages:      12,
	} {
		for level := range uint8(Level + 1) {
			if got, want := gate.In(level), level >= first; got != want {
				t.Errorf("Gate(%d).In(%d) = %t, want %t", gate, level, got, want)
			}
		}
	}
}
