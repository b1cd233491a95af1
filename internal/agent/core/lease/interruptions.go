package lease

import (
	"math"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// This file records when this node was paused or out of contact, so that it can tell operators why
// a lease expired. No decision depends on it.

const (
	// maxInterruptions is the number of interruptions that a node remembers.
	maxInterruptions = 32
	// lossCauseThreshold is the packet loss from which an expired lease is attributed to loss.
	lossCauseThreshold = 0.2
	// pauseMemory is the period, in minutes, that LongestPause covers.
	pauseMemory = 10
)

// An interruption is a period in which this node could not renew its leases.
type interruption struct {
	start, end election.Instant
	cause      fsm.LapseCause
}

// An interruptionLog holds this node's recent interruptions.
type interruptionLog struct {
	recent []interruption // oldest first
	// lastContact is the latest time at which a majority of the voters is known to have received
	// from this node.
	lastContact election.Instant
	// The longest pause in each of the last minutes, indexed by minute modulo pauseMemory.
	pauses [pauseMemory]pause
}

// A pause is a delay of this node's periodic tick.
type pause struct {
	at     election.Instant
	length time.Duration
}

// A peerClock tracks the offset between a peer's clock and this node's. The offset jumps when this
// node's clock has stood still.
type peerClock struct {
	boot           election.BootID
	offset, atTick time.Duration
	updated        bool // a renewal has arrived since the last tick
}

func (c *peerClock) update(now election.Instant, stamp election.Timestamp) {
	c.offset = stamp.At.Sub(now)
	c.updated = true
	if c.boot != stamp.Boot {
		c.boot = stamp.Boot
		c.atTick = c.offset
	}
}

// observeInterruptions runs on every tick, which was scheduled for due.
func (m *Manager) observeInterruptions(due election.Instant) {
	now := m.shared.Now
	log := &m.interruptions
	threshold := m.shared.Lease / 2
	if late := now.Sub(due); due.Sub(m.shared.StartedAt) > core.StartupGrace {
		log.addPause(pause{now, late})
		if late > threshold/2 {
			// The pause began at some point in the renewal interval before the tick was due.
			length := late + m.shared.RenewInterval/2
			log.add(now.Add(-length), now, fsm.LapseCause{Kind: fsm.CausePaused, For: length})
		}
	}
	if clockJump := m.measureClockJump(); clockJump > threshold {
		log.add(now, now, fsm.LapseCause{Kind: fsm.CauseClockStopped, For: clockJump})
		log.addPause(pause{now, clockJump})
	}
	contact := m.majorityTime(func(p *peerPath) election.Instant { return p.lastDelivered })
	if gap := contact.Sub(log.lastContact); log.lastContact != 0 && gap > threshold+m.shared.RenewInterval {
		log.add(log.lastContact, contact, m.networkCause(log.lastContact, gap-m.shared.RenewInterval))
	}
	log.lastContact = max(log.lastContact, contact)
}

// measureClockJump returns by how much the peers' clocks have jumped ahead since the last tick. It
// takes the smallest jump, because a stopped clock shows in the renewals of every peer, whereas one
// delayed datagram does not.
func (m *Manager) measureClockJump() time.Duration {
	jump := time.Duration(0)
	found := false
	for _, p := range m.retransmit.paths {
		if c := &p.clock; c.updated {
			if !found || c.offset-c.atTick < jump {
				jump = c.offset - c.atTick
				found = true
			}
			// Follow a falling offset slowly: that is enough for drift, and ignores a late
			// datagram.
			c.atTick = max(c.offset, c.atTick-m.shared.RenewInterval/8)
			c.updated = false
		}
	}
	return jump
}

func (l *interruptionLog) add(start, end election.Instant, cause fsm.LapseCause) {
	if len(l.recent) == maxInterruptions {
		l.recent = slices.Delete(l.recent, 0, 1)
	}
	l.recent = append(l.recent, interruption{start, end, cause})
}

func (l *interruptionLog) addPause(p pause) {
	slot := &l.pauses[int(time.Duration(p.at)/time.Minute)%pauseMemory]
	if p.length > slot.length || p.at.Sub(slot.at) > time.Minute {
		*slot = p
	}
}

// networkCause classifies a period without contact in which this node was running.
func (m *Manager) networkCause(start election.Instant, length time.Duration) fsm.LapseCause {
	if loss := m.majorityLoss(start); loss >= lossCauseThreshold {
		return fsm.LapseCause{Kind: fsm.CausePacketLoss, LossPercent: uint8(math.Round(100 * loss))}
	}
	return fsm.LapseCause{Kind: fsm.CauseUnreachable, For: length}
}

// majorityLoss returns the packet loss to the best majority of the voters. It ignores voters with
// which contact had ended before the given time, because their measurements are out of date.
func (m *Manager) majorityLoss(at election.Instant) float64 {
	// MajorityValue picks the majority with the highest values, so the losses are negated.
	return -election.MajorityValue(m.shared.VoterLog.Last, func(id fsm.InstanceID) (float64, bool) {
		if id == m.shared.Self.ID {
			return 0, true
		}
		p := m.retransmit.paths[id]
		if p == nil || at.Sub(p.lastMutualContact()) >= 2*m.shared.Detector.SilenceTimeout(id) {
			return 0, false
		}
		q, _ := p.meter.Quality()
		return -q.Loss(), true
	})
}

// CauseOfExpiry returns why this node did not renew a lease with the given deadline, or the zero
// Cause if it has observed nothing that explains it.
func (m *Manager) CauseOfExpiry(deadline election.Instant) fsm.LapseCause {
	from := deadline.Add(-m.shared.Lease)
	to := deadline.Add(m.shared.Lease)
	var best interruption
	for _, in := range m.interruptions.recent {
		if in.end >= from && in.start <= to && in.weight() > best.weight() {
			best = in
		}
	}
	// Packet loss can cost a lease without a long silence, and makes a short stall matter.
	if best.cause.For < m.shared.Lease-m.shared.RenewInterval {
		if c := m.networkCause(from, 0); c.Kind == fsm.CausePacketLoss {
			return c
		}
	}
	return best.cause
}

// weight orders overlapping interruptions by how well they explain an expired lease: the longest
// wins. A pause counts double, because it causes a slightly longer loss of contact, and also makes
// the peers' clocks appear to jump when their queued datagrams are read.
func (in interruption) weight() time.Duration {
	length := max(in.cause.For, in.end.Sub(in.start))
	if in.cause.Kind == fsm.CausePaused {
		return 2 * length
	}
	return length
}

// LongestPause returns the longest time for which this node did not run in the last ten minutes.
func (m *Manager) LongestPause(now election.Instant) (longest time.Duration) {
	for _, p := range m.interruptions.pauses {
		if now.Sub(p.at) <= pauseMemory*time.Minute {
			longest = max(longest, p.length)
		}
	}
	return longest
}
