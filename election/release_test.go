package election

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
)

// Each group must keep its own ServedUntil when a release is split into datagrams.
func TestReleaseCarriesServedUntil(t *testing.T) {
	for nameLen := 1; nameLen <= fsm.MaxGroupName; nameLen++ {
		var want, got []GroupRelease
		for i := range Instant(200) {
			want = append(want, GroupRelease{Group: strings.Repeat("g", nameLen), At: 1000, ServedUntil: i})
		}
		for _, datagram := range AppendRelease(nil, Release{Groups: want}) {
			msg, err := Decode(datagram)
			if err != nil || len(datagram) > MaxDatagram {
				t.Fatalf("Decode(%d bytes) = %v, want no error and at most %d bytes", len(datagram), err, MaxDatagram)
			}
			got = append(got, msg.(Release).Groups...)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("groups after a round trip = %v, want %v", got, want)
		}
	}
}
