package history

import (
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/lease"
)

// TestPausesAreAttributed checks the two ways in which a node learns that it was paused: from a
// late tick, and from a peer's clock if its own clock stood still.
func TestPausesAreAttributed(t *testing.T) {
	const (
		leaseTime, renew = 240 * time.Millisecond, 60 * time.Millisecond
		length           = 1400 * time.Millisecond
	)
	for _, kind := range []fsm.LapseCauseKind{fsm.CausePaused, fsm.CauseClockStopped} {
		self := fsm.InstanceID{1}
		peer := fsm.InstanceID{2}
		s := core.NewNodeState(core.Config{Self: fsm.Node{ID: self}, StartedAt: 1, Lease: leaseTime, RenewInterval: renew})
		s.SetVoterLog(election.VoterLog{
			Last:          election.VoterSet{Voters: []fsm.InstanceID{self, peer}},
			LastCommitted: true,
		})
		m := lease.New(s)
		r := New(s, m)
		peerClock := election.Instant(time.Hour)
		// step lets one renewal interval pass, plus the given extra time on each clock.
		step := func(ownExtra, peerExtra time.Duration) {
			due := s.Now.Add(renew)
			s.BeginStep(due.Add(ownExtra))
			peerClock = peerClock.Add(renew + peerExtra)
			renewal := election.Renewal{
				Sender: election.Sender{From: peer},
				Stamp:  election.Timestamp{Boot: election.BootID{1}, At: peerClock},
				Hears:  []election.PeerContact{{Node: self}},
			}
			m.CompareClocks(renewal)
			m.OnPeerRenewal(renewal)
			r.OnTick(Tick{Due: due, LastDelivered: m.LastDelivered(), ClockJump: m.SmallestClockJump()})
		}
		for range 100 {
			step(0, 0)
		}
		deadline := s.Now.Add(leaseTime)
		if cause := r.causeOfExpiry(deadline); cause.Kind != 0 {
			t.Errorf("causeOfExpiry without an interruption = %+v, want no cause", cause)
		}
		ownPause, least := length, length
		if kind == fsm.CauseClockStopped {
			ownPause = 0
			// A jump counts only beyond the permitted drift over the last few leases.
			const compared = 4 * leaseTime
			least -= election.AddDriftMargin(compared) - compared
		}
		step(ownPause, length)
		if cause := r.causeOfExpiry(deadline); cause.Kind != kind || (cause.For-length).Abs() > renew {
			t.Errorf("causeOfExpiry after an interruption = %+v, want kind %v for about %v", cause, kind, length)
		}
		if got := r.LongestPause(s.Now.Add(9 * time.Minute)); got < least || got > length {
			t.Errorf("%v: LongestPause after 9 minutes = %v, want from %v to %v", kind, got, least, length)
		}
		if got := r.LongestPause(s.Now.Add(11 * time.Minute)); got != 0 {
			t.Errorf("%v: LongestPause after 11 minutes = %v, want 0", kind, got)
		}
		recorded := len(r.interruptions.recent)
		for range 10 {
			step(0, 0)
		}
		if got := len(r.interruptions.recent); got != recorded {
			t.Errorf("%v: %d interruptions are recorded 10 ticks later, want still %d", kind, got, recorded)
		}
	}
}
