package lease

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// When a virtual machine is paused together with its clock, its lease looks valid afterwards
// although the voters' records have expired. The host can notice that only in the stamps of its
// peers' renewals, which have jumped ahead of its own clock. This file measures those jumps.
//
// A stamp also seems to jump when a renewal is faster than the one before. A jump therefore counts
// only beyond the fastest recent renewal, the slowest recent round trip and the permitted drift.

const (
	// clockWindows is the number of windows that a jumpMeter keeps. Each lasts at least one lease.
	clockWindows = 4
	// minClockSamples is the number of a peer's renewals of which at least one is assumed to have
	// arrived promptly.
	minClockSamples = 8
)

// A jumpMeter measures how far one peer's clock has jumped ahead of this node's. The zero value is
// ready to use.
type jumpMeter struct {
	boot    election.BootID
	samples int                       // renewals recorded, up to minClockSamples
	ready   bool                      // that many were recorded before the newest window began
	windows [clockWindows]clockWindow // newest first
}

// A clockWindow summarizes the datagrams that arrived from a peer within one lease.
type clockWindow struct {
	start election.Instant // zero if the window is unused
	// lead is how far the peer's clock was ahead of this node's, according to the fastest renewal
	// in the window. The permitted drift is added to this node's clock first, so that drift alone
	// never raises the lead.
	lead time.Duration
	// rise is how far the lead has grown during this window, beyond that of all earlier renewals.
	// It adds up the steps, because each of the renewals that were queued during a pause shows only
	// a part of the pause.
	rise      time.Duration
	roundTrip time.Duration // the longest time that the peer took to confirm a renewal
}

// recordRenewal records the stamp of a peer's renewal, and reports whether the lead has risen.
func (m *jumpMeter) recordRenewal(now election.Instant, stamp election.Timestamp, lease time.Duration) bool {
	if stamp.Boot != m.boot {
		*m = jumpMeter{boot: stamp.Boot}
	}
	lead := time.Duration(stamp.At) - election.AddDriftMargin(time.Duration(now))
	rise := m.riseTo(lead)
	newest := &m.windows[0]
	if newest.start == 0 || now.Sub(newest.start) >= lease {
		m.ready = m.samples == minClockSamples
		copy(m.windows[1:], m.windows[:])
		*newest = clockWindow{start: now, lead: lead}
	}
	m.samples = min(m.samples+1, minClockSamples)
	newest.lead = max(newest.lead, lead)
	newest.rise += rise
	return rise > 0
}

// riseTo returns by how much the lead of a new renewal exceeds the highest lead so far. A peer's
// first renewals may all be late, and the first prompt one would then look like a jump. The result
// is therefore zero until the meter has seen enough renewals.
func (m *jumpMeter) riseTo(lead time.Duration) time.Duration {
	if !m.ready {
		return 0
	}
	highest := m.windows[0].lead
	for _, w := range m.windows[1:] {
		if w.start != 0 {
			highest = max(highest, w.lead)
		}
	}
	return max(0, lead-highest)
}

// recordRoundTrip records how long the peer took to confirm a renewal.
func (m *jumpMeter) recordRoundTrip(d time.Duration) {
	m.windows[0].roundTrip = max(m.windows[0].roundTrip, d)
}

// jumpMemoryLeases is for how many leases after its start a window counts towards a jump.
const jumpMemoryLeases = 2

// jump returns how far the peer's clock has jumped ahead within the last one to two leases.
func (m *jumpMeter) jump(now election.Instant, lease time.Duration) time.Duration {
	var rise, roundTrip time.Duration
	for _, w := range m.windows {
		roundTrip = max(roundTrip, w.roundTrip)
		if now.Sub(w.start) < jumpMemoryLeases*lease {
			rise += w.rise
		}
	}
	return max(0, rise-roundTrip)
}

// hasFallenBehind reports whether the peer's clock seems to have stood still. After such a pause,
// the lead in the newest window is lower than in the window before, by more than margin.
func (m *jumpMeter) hasFallenBehind(margin time.Duration) bool {
	return m.windows[1].start != 0 && m.windows[1].lead-m.windows[0].lead > margin
}

// A ClockJump is the evidence in a peer's renewal that this node's clock has stood still.
type ClockJump struct {
	// Suspected is true if the sender's clock has jumped ahead. The cause may be on either host.
	Suspected bool
	// Lost is how much time this node's clock has lost according to a majority of the voters, not
	// counting what an earlier ClockJump has reported.
	Lost time.Duration
}

// minClockJump returns the smallest jump that this node reacts to. That leaves a wide margin: the
// other nodes replace a paused owner only after a pause that is about three times as long.
func (m *Manager) minClockJump() time.Duration { return m.shared.Lease / 4 }

// minJumpGrowth returns by how much a reported jump must grow to be reported again. Later renewals
// can reveal more of the same pause, but their jitter is not worth reporting.
func (m *Manager) minJumpGrowth() time.Duration { return m.minClockJump() / 8 }

// CompareClocks examines the stamp of a renewal that AcceptRenewal has accepted. It must be called
// before OnPeerRenewal.
func (m *Manager) CompareClocks(r election.Renewal) (jump ClockJump) {
	now := m.shared.Now
	if m.reportedJump > 0 { // the meters forget a jump, and the next one must count in full
		m.reportedJump = min(m.reportedJump, m.agreedClockJump())
	}
	p := m.pathTo(r.From)
	rose := p.jumps.recordRenewal(now, r.Stamp, m.shared.Lease)
	m.showClockAfterPause(r.From, p)
	if !rose || p.jumps.jump(now, m.shared.Lease) < m.minClockJump() {
		return jump
	}
	jump.Suspected = true
	agreed := m.agreedClockJump()
	if agreed >= m.minClockJump() && agreed-m.reportedJump >= m.minJumpGrowth() {
		jump.Lost = agreed - m.reportedJump
		m.reportedJump = agreed
	}
	return jump
}

// agreedClockJump returns the jump that the clocks of a majority of the voters show. One peer is
// never enough, because its own clock may have jumped, for example after it was suspended.
//
//quorate:rule clock-jump-needs-majority
func (m *Manager) agreedClockJump() time.Duration {
	voters := m.shared.VoterLog.Last
	if len(voters.Voters) < 2 {
		return 0
	}
	return election.MajorityValue(voters, func(id fsm.InstanceID) (time.Duration, bool) {
		p := m.retransmit.paths[id]
		if p == nil {
			return 0, false
		}
		return p.jumps.jump(m.shared.Now, m.shared.Lease), true
	})
}

// SmallestClockJump returns how long this node has probably been paused, for display only. Every
// peer that has sent a renewal within the last renewal interval shows a jump of at least that size.
// Those peers need not be a majority, so the result must not affect a lease.
func (m *Manager) SmallestClockJump() (smallest time.Duration) {
	found := false
	for _, p := range m.retransmit.paths {
		if m.shared.Since(p.meter.LastReceived()) > m.shared.RenewInterval {
			continue
		}
		if jump := p.jumps.jump(m.shared.Now, m.shared.Lease); !found || jump < smallest {
			smallest = jump
			found = true
		}
	}
	return smallest
}

// showClockAfterPause schedules an extra renewal for a peer whose clock stood still while it was
// silent. The peer can notice its own pause only from the stamps in renewals, because replies carry
// none. Without the extra renewal, it would have to wait for this node's next regular one.
func (m *Manager) showClockAfterPause(id fsm.InstanceID, p *peerPath) {
	silence := m.shared.Since(p.meter.LastReceived())
	minLag := max(m.minClockJump(), silence/2) // the clock must have missed most of the silence
	if silence >= m.shared.Lease && p.jumps.hasFallenBehind(minLag) {
		p.needsStamp = true
	}
}
