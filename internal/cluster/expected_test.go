package cluster

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
)

func TestAwaitedSuccessors(t *testing.T) {
	listed := fsm.Node{ID: fsm.InstanceID{1}, Name: "n1", Address: netip.MustParseAddrPort("10.0.0.1:7950")}
	unlisted := fsm.Node{ID: fsm.InstanceID{2}, Name: "n2", Address: netip.MustParseAddrPort("10.0.0.2:7950")}
	start := time.Unix(1e9, 0)
	st := &fsm.State{
		Level:     fsm.Level,
		Retired:   map[fsm.InstanceID]fsm.Node{listed.ID: listed, unlisted.ID: unlisted},
		Vacancies: map[fsm.InstanceID]time.Time{listed.ID: start, unlisted.ID: start},
	}
	for after, want := range map[time.Duration][]string{0: {"n1", "n2"}, unlistedSuccessorWait: {"n1"}} {
		got := awaitedSuccessors(st, []netip.AddrPort{listed.Address}, start.Add(after))
		if !slices.Equal(got, want) {
			t.Errorf("awaitedSuccessors() %v after the removals = %q, want %q", after, got, want)
		}
	}
}
