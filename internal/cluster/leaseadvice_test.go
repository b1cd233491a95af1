package cluster

import (
	"reflect"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
)

func TestAdviseLease(t *testing.T) {
	now := time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)
	pause := func(ago, length time.Duration) *fsm.Event {
		return &fsm.Event{At: now.Add(-ago), Cause: fsm.LapseCause{Kind: fsm.CausePaused, For: length}}
	}
	short := pause(time.Hour, 400*time.Millisecond)
	long := pause(time.Minute, 1400*time.Millisecond)
	for name, tt := range map[string]struct {
		events  []*fsm.Event
		leaseMS float64
		want    *nodestatus.LeaseAdvice
	}{
		"two pauses": {
			[]*fsm.Event{short, {At: now}, long},
			250,
			&nodestatus.LeaseAdvice{Interruptions: 2, LongestMS: 1400, LeaseMS: 2000},
		},
		"one pause of two groups":    {[]*fsm.Event{long, long}, 250, nil},
		"one pause is old":           {[]*fsm.Event{pause(25*time.Hour, time.Second), long}, 250, nil},
		"one was a real outage":      {[]*fsm.Event{pause(time.Hour, time.Minute), long}, 250, nil},
		"the lease was since raised": {[]*fsm.Event{short, long}, 2000, nil},
	} {
		if got := adviseLease(&fsm.State{Level: fsm.Level, Events: tt.events}, tt.leaseMS, now); !reflect.DeepEqual(got, tt.want) {
			t.Errorf("%s: adviseLease() = %+v, want %+v", name, got, tt.want)
		}
	}
}
