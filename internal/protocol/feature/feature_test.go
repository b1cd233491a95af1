package feature

import "testing"

func TestIn(t *testing.T) {
	for gate, first := range map[Gate]uint8{
		VersionedSnapshots: 1,
		BGP:                2, // levels 2 and 3 are equivalent to level 4
		ConfigParts:        5,
		SingleVoter:        9,
		SyncTimes:          11,
	} {
		for level := range uint8(12) {
			if got, want := gate.In(level), level >= first; got != want {
				t.Errorf("Gate(%d).In(%d) = %t, want %t", gate, level, got, want)
			}
		}
	}
}
