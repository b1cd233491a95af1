package election

import (
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
)

// missLeader returns the detector of self at the instant at which it and other, the remaining voter,
// miss the leader n1.
func missLeader(self, other fsm.InstanceID) (*FailureDetector, Instant) {
	fd := NewFailureDetector(self, 0, lease, lease/2)
	now := Instant(2 * lease)
	for at := Instant(0); at <= now; at += Instant(lease / 2) {
		fd.Tick(at)
		fd.RecordRenewal(at, other)
		fd.RecordReport(at, other, lease, []PeerContact{{n1, lease}, {self, 0}})
	}
	return fd, now
}

// The slowest disk of any surviving voter sets the length of a turn. The first campaign never waits.
func TestCampaignTurnsFollowSlowestDisk(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		name string
		slow fsm.InstanceID
		sync time.Duration
		turn time.Duration
	}{
		{"fast disks", n0, 2 * ms, CampaignStagger},
		{"first voter", n0, 50 * ms, 1050 * ms},
		{"second voter", n2, 100 * ms, 2100 * ms},
		{"lost leader", n1, 100 * ms, CampaignStagger},
		{"no voter", n3, 100 * ms, CampaignStagger},
		{"implausible report", n0, time.Minute, 5250 * ms},
	} {
		t.Run(tt.name, func(t *testing.T) {
			round := 2*tt.turn + CampaignStagger + lease
			for self, delay := range map[fsm.InstanceID]time.Duration{n0: 0, n2: lease/5 + tt.turn} {
				fd, now := missLeader(self, map[fsm.InstanceID]fsm.InstanceID{n0: n2, n2: n0}[self])
				fd.RecordSyncTime(tt.slow, tt.sync)
				if got, ok := fd.NextCampaign(now, n1, trio, nil, 0); !ok || got.Sub(now) != delay {
					t.Errorf("first campaign of %s after %v (ok: %t), want %v", self.Short(), got.Sub(now), ok, delay)
				}
				// The voters stay a turn apart even if both began at once, before the disk was measured.
				if got, _ := fd.NextCampaign(now, n1, trio, nil, now); got.Sub(now) != delay+round {
					t.Errorf("second campaign of %s after %v, want %v", self.Short(), got.Sub(now), delay+round)
				}
			}
		})
	}
}
