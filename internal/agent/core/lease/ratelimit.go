package lease

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/pace"
)

// A renewalLimiter rate-limits the extra lease renewals between the periodic ones. Each renewal
// makes every voter reply for every group. Without a limit, when hundreds of groups come up or move
// at once, every node would send hundreds of renewals a second and have no time left to receive.
type renewalLimiter struct {
	rate pace.Limiter[election.Instant]
	gap  time.Duration // interval between renewals once the burst is used up
	// isCostly is true if the nodes have no time for two renewals per interval. A late reply then
	// probably means overload, which regular retransmissions would make worse.
	isCostly bool
}

const (
	// renewalBurst is the number of renewals that may be sent back to back after an idle period. A
	// change of owner takes two.
	renewalBurst = 4
	// costPerGroup is the time charged for each group in a renewal.
	costPerGroup = 200 * time.Microsecond
)

// recordSend charges the limiter for a renewal with the given number of groups.
// Retransmissions are charged only if they are costly.
func (l *renewalLimiter) recordSend(s *core.NodeState, groups int, isRetransmit bool) {
	if isRetransmit && !l.isCostly {
		return
	}
	maxUsual := s.RenewInterval / 2 // leaves room for one extra renewal between two regular ones
	usual := min(time.Duration(groups)*costPerGroup, maxUsual)
	l.gap = max(usual, s.PassCost(groups))
	if s.IsSaturated() && groups >= core.ManyGroups {
		l.gap = s.MaxPassCost()
	}
	l.isCostly = l.gap > usual
	l.rate.Charge(s.Now, l.gap)
}

// nextRetransmit returns the earliest time for a retransmission, given that of the last renewal.
func (l *renewalLimiter) nextRetransmit(last election.Instant) election.Instant {
	at := last.Add(max(l.gap, 1))
	if l.isCostly {
		return max(at, l.nextAllowed())
	}
	return at
}

// nextAllowed returns the earliest time at which the rate limit allows a renewal in addition to the
// periodic ones.
func (l *renewalLimiter) nextAllowed() election.Instant {
	return l.rate.AllowedAt(renewalBurst, l.gap)
}

// NextRenewalAt returns the earliest time at which the pending lease renewal can be sent. It is
// later than the previous renewal, so that no two have the same timestamp. Extra renewals are also
// rate-limited, but the periodic one is not.
func (m *Manager) NextRenewalAt() election.Instant {
	if m.renewDue {
		return m.lastStamp + 1
	}
	return max(m.lastStamp+1, m.limiter.nextAllowed())
}
