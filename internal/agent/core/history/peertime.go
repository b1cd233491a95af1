package history

import (
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// This file converts the timestamps of peers to this node's clock, for the event history. The time
// of arrival would not do, because datagrams can be delayed, and wait while this node is paused.

// offsetSamples is how many samples of a peer's clock are kept. More would tolerate longer delays,
// but let the clocks drift further apart.
const offsetSamples = 8

// An offsetBounds tracks how far a peer's clock is ahead of this node's.
type offsetBounds struct {
	boot   election.BootID
	latest election.Instant // the stamp of the latest sample, on the peer's clock
	// A renewal was sent before it arrived, which gives a lower bound. It was sent after the time
	// that it echoes, which gives an upper bound. Only voters get an echo.
	lower, upper []time.Duration
}

// SamplePeerClock is called for each new renewal of a peer.
func (r *Recorder) SamplePeerClock(renewal election.Renewal) {
	b := r.peerClocks[renewal.From]
	if b == nil {
		b = &offsetBounds{}
		r.peerClocks[renewal.From] = b
	}
	b.record(r.shared, renewal)
}

// forgetRemovedPeers drops the samples of nodes that have left the cluster and have no vote.
func (r *Recorder) forgetRemovedPeers() {
	maps.DeleteFunc(r.peerClocks, func(id fsm.InstanceID, _ *offsetBounds) bool {
		_, isMember := r.shared.State.Nodes[id]
		return !isMember && !r.shared.VoterLog.MayVote(id)
	})
}

func (b *offsetBounds) record(s *core.NodeState, r election.Renewal) {
	if b.boot != r.Stamp.Boot {
		*b = offsetBounds{boot: r.Stamp.Boot}
	}
	b.latest = r.Stamp.At
	lower := r.Stamp.At.Sub(s.Now)
	b.lower = appendSample(b.lower, lower)
	if age, ok := echoAge(s, r); ok {
		// The peer advances the echo by its own clock while it receives nothing from this node.
		b.upper = appendSample(b.upper, lower+age+driftDuring(s, r.ContactAge(s.Self.ID)))
	} else {
		b.upper = b.upper[:0]
	}
}

// echoAge returns the age of the timestamp that a renewal echoes to this node. It returns false if
// there is none from this process, because one from before a reboot belongs to another clock.
func echoAge(s *core.NodeState, r election.Renewal) (time.Duration, bool) {
	const maxDrift = 10 * time.Millisecond
	counters, ok := r.CountersFor(s.Self.ID)
	micros := int32(uint32(time.Duration(s.Now).Microseconds()) - counters.Echo) // the echo wraps around
	age := time.Duration(micros) * time.Microsecond
	return max(0, age), ok && age > -maxDrift && age <= s.Since(s.StartedAt)
}

// driftDuring returns how far two clocks may have drifted apart while one node received nothing from
// the other. That is negligible for less than a lease.
func driftDuring(s *core.NodeState, silence time.Duration) time.Duration {
	if silence < s.Lease {
		return 0
	}
	return election.AddDriftMargin(silence) - silence
}

func appendSample(samples []time.Duration, d time.Duration) []time.Duration {
	if len(samples) == offsetSamples {
		samples = slices.Delete(samples, 0, 1)
	}
	return append(samples, d)
}

// localTime converts a recent timestamp of a peer to this node's clock, or returns zero if the
// peer's clock is unknown. On a voter the result errs on the early side. On other nodes it is late
// by the delay of the fastest recent renewal.
func (r *Recorder) localTime(peer fsm.InstanceID, stamp election.Timestamp) election.Instant {
	b := r.peerClocks[peer]
	if b == nil || b.boot != stamp.Boot {
		return 0
	}
	offset := slices.Max(b.lower)
	if len(b.upper) > 0 {
		offset = max(offset, slices.Min(b.upper))
	} else if r.shared.VoterLog.Last.Has(r.shared.Self.ID) {
		return 0
	}
	offset += driftDuring(r.shared, stamp.At.Sub(b.latest)) // a release can be the first datagram after a cut
	return max(0, min(r.shared.Now, stamp.At.Add(-offset)))
}
