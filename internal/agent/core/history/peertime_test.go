package history

import (
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// A peer with a fast clock has stopped receiving from this node. If its timestamps were converted too
// late, an outage would look shorter than it was.
func TestLocalTimeAllowsForDrift(t *testing.T) {
	const start, peerStart = election.Instant(time.Minute), election.Instant(time.Hour)
	self, peer := fsm.InstanceID{1}, fsm.InstanceID{2}
	s := core.NewNodeState(core.Config{Self: fsm.Node{ID: self}, StartedAt: start, Lease: time.Second})
	r := New(s, nil)
	var peerMeter election.LinkMeter
	peerMeter.OnReceived(peerStart, election.Renewal{Stamp: election.Timestamp{At: start}}, peer, time.Second)
	const silence = 5 * time.Second
	sentAt := start.Add(silence)
	stamp := election.Timestamp{At: peerStart.Add(silence + silence/200)}
	s.BeginStep(sentAt.Add(time.Second))
	r.SamplePeerClock(election.Renewal{
		Sender: election.Sender{From: peer},
		Stamp:  stamp,
		Hears:  []election.PeerContact{{Node: self, Ago: stamp.At.Sub(peerStart)}},
		Links:  []election.LinkCounters{peerMeter.Counters(stamp.At, self)},
	})
	if late := r.localTime(peer, stamp).Sub(sentAt); late > 0 || late < -silence/100 {
		t.Errorf("localTime of a stamp after %v without contact is off by %v, want from -50ms to 0", silence, late)
	}
}
