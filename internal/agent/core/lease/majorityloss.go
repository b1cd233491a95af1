package lease

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// MajorityLoss returns the packet loss to the best majority of the voters. It ignores voters with
// which contact had ended before the given time, because their measurements are out of date.
func (m *Manager) MajorityLoss(at election.Instant) float64 {
	// MajorityValue picks the majority with the highest values, so the losses are negated.
	return -election.MajorityValue(m.shared.VoterLog.Last, func(id fsm.InstanceID) (float64, bool) {
		if id == m.shared.Self.ID {
			return 0, true
		}
		p := m.retransmit.paths[id]
		if p == nil || at.Sub(p.lastMutualContact()) >= m.shared.LongSilence(id) {
			return 0, false
		}
		q, _ := p.meter.Quality()
		return -q.Loss(), true
	})
}
