package election

import (
	"math"
	"time"

	"github.com/quorate/quorate/fsm"
)

// LinkCounters is a node's account of the renewals that it has exchanged with one voter. The voter
// compares it with its own counts to measure packet loss and round-trip time. All values wrap
// around.
type LinkCounters struct {
	Voter          uint32 // the first four bytes of the voter's instance ID
	Sent, Received uint16 // number of renewals sent to the voter, and received from it
	// Echo is the stamp of the last renewal received from the voter plus the time since it arrived,
	// in microseconds. The voter subtracts Echo from its clock to get the round-trip time.
	Echo uint32
}

// CountersFor returns the sender's counters for the given voter, if the renewal has them.
func (r Renewal) CountersFor(voter fsm.InstanceID) (LinkCounters, bool) {
	for _, c := range r.Links {
		if c.Voter == idPrefix(voter) {
			return c, true
		}
	}
	return LinkCounters{}, false
}

// LinkQuality describes the network path between this node and a peer.
type LinkQuality struct {
	// The fraction of recent renewals that were lost on the way to the peer, and from it.
	LossOut, LossIn float64
	RTT             time.Duration // smoothed round-trip time
}

// Loss returns the packet loss in the worse direction.
func (q LinkQuality) Loss() float64 { return max(q.LossOut, q.LossIn) }

const (
	// lossHalfLife is the time after which a renewal has half its weight in the loss estimate.
	lossHalfLife = 5 * time.Second
	// minLossSample is the smallest denominator of the loss estimate, so that one lost renewal on a
	// new or rarely used link does not look like heavy loss.
	minLossSample = 40
	// maxCounterStep is the largest plausible advance of a counter between two renewals. A larger
	// one means that the peer has restarted.
	maxCounterStep = 4096
)

// A LinkMeter measures packet loss and round-trip time between this node and one peer. It ignores
// interruptions of a lease or longer, which are outages and not packet loss. Its results never
// affect safety. The zero value is ready to use.
type LinkMeter struct {
	sent, received uint16
	lastStamp      Instant // the stamp of the peer's last renewal, on the peer's clock
	lastArrival    Instant
	out, in        lossEstimate
	rtt            time.Duration
	measured       bool
	sustained      sustainedLoss
}

// A sustainedLoss estimates packet loss without the renewals that are lost in a single interruption,
// such as those that overflow the receive queue of a paused node.
type sustainedLoss struct {
	out, in     lossEstimate
	lastSilence Instant // when the last possible interruption ended; see recordSilence
	ignoreUntil Instant
	// newest is the peer's count of sent renewals in its newest one. Bit i of skipped is set if the renewal
	// that is i+1 before it has not arrived.
	newest  uint16
	skipped uint64
}

// A lossEstimate compares the advance of a sender's and a receiver's counter.
type lossEstimate struct {
	hasBase                bool
	baseSent, baseReceived uint16
	sent, lost             float64 // decaying sums
}

// OnSent counts a renewal that this node sent to the peer.
func (m *LinkMeter) OnSent() { m.sent++ }

// OnReceived processes a new renewal of the peer. self is this node, and lease is the silence after
// which the peer counts as unreachable.
func (m *LinkMeter) OnReceived(now Instant, r Renewal, self fsm.InstanceID, lease time.Duration) {
	gap := now.Sub(m.lastArrival)
	m.received++
	c, ok := r.CountersFor(self)
	lostInARow := 0
	if ok {
		lostInARow = max(m.sustained.in.newLoss(c.Sent, m.received), m.sustained.out.newLoss(m.sent, c.Received))
	}
	// After a pause, queued renewals arrive together with new ones, so only the stamps show the gap.
	m.sustained.recordSilence(now, max(gap, r.Stamp.At.Sub(m.lastStamp)), lostInARow, lease)
	m.lastStamp = r.Stamp.At
	m.lastArrival = now
	m.measured = ok
	if !ok {
		m.out = lossEstimate{}
		m.in = lossEstimate{}
		m.sustained = sustainedLoss{}
		return
	}
	decay := math.Exp2(-float64(gap) / float64(lossHalfLife))
	m.out.decay(decay)
	m.in.decay(decay)
	m.sustained.out.decay(decay)
	m.sustained.in.decay(decay)
	if gap >= lease {
		m.out.hasBase = false
		m.in.hasBase = false
	}
	m.in.update(c.Sent, m.received)
	m.sustained.recordSkipped(c.Sent)
	m.sustained.in.update(c.Sent, m.received)
	if r.ContactAge(self) >= lease {
		m.out.hasBase = false
		m.sustained.out.hasBase = false
		return
	}
	m.out.update(m.sent, c.Received)
	m.sustained.out.update(m.sent, c.Received)
	if rtt := time.Duration(microseconds(now)-c.Echo) * time.Microsecond; rtt < lease {
		m.rtt = SmoothRTT(m.rtt, rtt)
	}
}

// recordSkipped records the renewals that are missing before the one with the given count.
func (s *sustainedLoss) recordSkipped(sent uint16) {
	step := sent - s.newest
	s.newest = sent
	if !s.in.hasBase || step == 0 || step > maxCounterStep { // none of them counts as lost
		s.skipped = 0
		return
	}
	s.skipped = s.skipped<<step | (1<<(step-1) - 1)
}

// OnOutdated processes a renewal that is not newer than the last one. If it was only overtaken, it ceases to
// count as lost in SustainedQuality. That is common with a witness, which renews twice in a row when it
// replies to two hosts.
func (m *LinkMeter) OnOutdated(r Renewal, self fsm.InstanceID) {
	c, ok := r.CountersFor(self)
	s := &m.sustained
	if bit := uint64(1) << (s.newest - c.Sent - 1); ok && s.skipped&bit != 0 {
		s.skipped &^= bit
		s.in.lost = max(s.in.lost-1, 0)
	}
}

// isolationLeases is the minimum distance, in leases, between two silences that count as separate
// interruptions. It matters for a lease so long that lossHalfLife spans only a few renewals.
const isolationLeases = 4

// minInterruptionLoss is the number of renewals lost in a row that may be an interruption. Fewer are ordinary
// loss, and stay below the 10 % of minLossSample from which the status reports it.
const minInterruptionLoss = 3

// recordSilence excludes the current renewal from the estimates if it follows an interruption. That is a
// silence of a lease, or an isolated one of half a lease or of minInterruptionLoss renewals. The count
// matters with a long lease, of which a firewall reload takes only a fraction. Heavy loss causes such
// silences too, but repeatedly.
func (s *sustainedLoss) recordSilence(now Instant, silence time.Duration, lostInARow int, lease time.Duration) {
	if silence >= lease/2 || lostInARow >= minInterruptionLoss {
		isolated := now.Sub(s.lastSilence) >= max(lossHalfLife, isolationLeases*lease)
		if isolated || silence >= lease {
			s.ignoreUntil = now.Add(lease / 2) // by then the paused node has read its queue
		}
		s.lastSilence = now
	}
	if now < s.ignoreUntil {
		s.out.hasBase = false
		s.in.hasBase = false
	}
}

// LastReceived returns when the peer's last renewal arrived, or zero if none has.
func (m *LinkMeter) LastReceived() Instant { return m.lastArrival }

// Counters returns this node's counters for the peer, which is the given voter.
func (m *LinkMeter) Counters(now Instant, voter fsm.InstanceID) LinkCounters {
	echo := microseconds(m.lastStamp.Add(now.Sub(m.lastArrival)))
	return LinkCounters{Voter: idPrefix(voter), Sent: m.sent, Received: m.received, Echo: echo}
}

// Quality returns the measurements, and false if the peer's last renewal had no counters for this
// node.
func (m *LinkMeter) Quality() (LinkQuality, bool) {
	return LinkQuality{LossOut: m.out.fraction(), LossIn: m.in.fraction(), RTT: m.rtt}, m.measured
}

// SustainedQuality is like Quality, but does not count a pause of either node, or another single
// interruption, as packet loss. It is the measurement to show to operators.
func (m *LinkMeter) SustainedQuality() (LinkQuality, bool) {
	return LinkQuality{LossOut: m.sustained.out.fraction(), LossIn: m.sustained.in.fraction(), RTT: m.rtt}, m.measured
}

const (
	// rttOutlierFactor is the ratio to the smoothed round-trip time from which a sample is not
	// averaged as it is: a short one replaces the estimate, and a long one is capped.
	rttOutlierFactor = 2
	// rttSmoothing is the inverse of the weight of a new sample, as in TCP (RFC 6298).
	rttSmoothing = 8
)

// SmoothRTT adds a sample to a smoothed round-trip time, which is zero before the first sample. A
// long sample has a limited effect, because it may be caused by a pause of either node.
func SmoothRTT(rtt, sample time.Duration) time.Duration {
	sample = max(sample, time.Microsecond)
	if rtt == 0 || sample < rtt/rttOutlierFactor {
		return sample
	}
	return rtt + (min(sample, rttOutlierFactor*rtt)-rtt)/rttSmoothing
}

func microseconds(at Instant) uint32 { return uint32(at / Instant(time.Microsecond)) }

func (e *lossEstimate) decay(factor float64) {
	e.sent *= factor
	e.lost *= factor
}

// newLoss returns the number of lost renewals that update would add.
func (e *lossEstimate) newLoss(sent, received uint16) int {
	newSent := sent - e.baseSent
	newReceived := received - e.baseReceived
	if !e.hasBase || newReceived == 0 || max(newSent, newReceived) > maxCounterStep {
		return 0
	}
	return int(newSent) - int(newReceived)
}

// update accounts for the renewals since the last update. It waits until the receiver's counter
// advances, because until then the missing renewals might be the start of an outage. A renewal that
// is in flight counts as lost at first, and is subtracted again when it arrives.
func (e *lossEstimate) update(sent, received uint16) {
	newSent := sent - e.baseSent
	newReceived := received - e.baseReceived
	if e.hasBase && newReceived == 0 {
		return
	}
	if e.hasBase && max(newSent, newReceived) <= maxCounterStep {
		e.sent += float64(newSent)
		e.lost += float64(newSent) - float64(newReceived)
	}
	e.hasBase = true
	e.baseSent = sent
	e.baseReceived = received
}

func (e *lossEstimate) fraction() float64 { return min(max(e.lost/max(e.sent, minLossSample), 0), 1) }
