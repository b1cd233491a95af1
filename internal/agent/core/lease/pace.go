package lease

import (
	"time"

	"github.com/quorate/quorate/election"
)

// An askPace limits the questions that come between the regular renewals. Each question makes every voter answer for
// every group. If hundreds of groups open or move at the same time, every node would ask hundreds of times a second,
// and no node would find the time to listen.
type renewalLimiter struct {
	repaidAt election.Instant // when the extra questions so far will be made up for
	gap      time.Duration    // the time between two questions after there were many
}

const (
	// askBurst is how many questions may follow each other at once after a quiet time. One change of owner takes two.
	renewalBurst = 4
	// askCost is the time that each group in a question counts for.
	costPerGroup = 200 * time.Microsecond
)

// asked notes that a question for so many groups was sent.
func (p *renewalLimiter) recordSend(now election.Instant, groups int, renew time.Duration) {
	p.gap = min(time.Duration(groups)*costPerGroup, renew/2)
	p.repaidAt = max(p.repaidAt, now).Add(p.gap)
}

// next returns when another question may be sent.
func (p *renewalLimiter) nextAllowed() election.Instant {
	return p.repaidAt.Add(-(renewalBurst - 1) * p.gap)
}

// AskAt returns when the question that AskNow wants may be sent. Two questions never have the same stamp. A regular
// renewal does not have to wait for anything else.
func (m *Manager) NextRenewalAt() election.Instant {
	if m.renewDue {
		return m.lastStamp + 1
	}
	return max(m.lastStamp+1, m.limiter.nextAllowed())
}
