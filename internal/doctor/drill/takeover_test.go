package drill

import (
	"testing"
	"time"
)

func TestAnalyzeTakeover(t *testing.T) {
	const never = 10_000
	for name, tc := range map[string]struct {
		// In milliseconds: when the old owner stops replying, and when the observer serves.
		oldUntil, ownFrom, ownUntil int
		unsampled                   bool // there are no samples during the outage
		wantOutageMS                float64
		wantUp, wantTwoOwners       bool
	}{
		"failover":               {oldUntil: 300, ownFrom: 500, ownUntil: never, wantOutageMS: 209, wantUp: true},
		"move":                   {oldUntil: 300, ownFrom: 300, ownUntil: never, wantOutageMS: 9, wantUp: true},
		"busy daemon":            {oldUntil: 300, ownFrom: 500, ownUntil: never, unsampled: true, wantOutageMS: 209, wantUp: true},
		"no takeover":            {oldUntil: 300, ownFrom: never, ownUntil: never, wantOutageMS: 1704},
		"observer loses the VIP": {oldUntil: 300, ownFrom: 500, ownUntil: 1000, wantOutageMS: 1005},
		"old owner goes on": {
			oldUntil: never, ownFrom: 500, ownUntil: never, wantOutageMS: 9, wantUp: true, wantTwoOwners: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			var r Record
			for now := 0; now <= 2000; now += 5 {
				at := time.Duration(now) * time.Millisecond
				r.Requests = append(r.Requests, at)
				if now < tc.oldUntil {
					r.Replies = append(r.Replies, Reply{At: at + time.Millisecond, MAC: "old"})
				}
				if !tc.unsampled || now < tc.oldUntil || now >= tc.ownFrom {
					serving := tc.ownFrom <= now && now < tc.ownUntil
					r.Local = append(r.Local, LocalState{At: at + 2*time.Millisecond, Serving: serving})
				}
			}
			got := Analyze(r)
			if got.OutageMS != tc.wantOutageMS || got.UpAtEnd != tc.wantUp || (got.TwoOwnersMS > 0) != tc.wantTwoOwners {
				t.Errorf("Analyze = %+v, want an outage of %g ms, up at the end: %t, two owners: %t",
					got, tc.wantOutageMS, tc.wantUp, tc.wantTwoOwners)
			}
			if got.Answered != len(r.Replies) || len(got.Hosts) != 1 {
				t.Errorf("Analyze = %+v, want only the %d replies of the old owner counted", got, len(r.Replies))
			}
			if steady := r.IsSteady(time.Second, 100*time.Millisecond); steady != tc.wantUp {
				t.Errorf("IsSteady = %t, want %t", steady, tc.wantUp)
			}
		})
	}
}
