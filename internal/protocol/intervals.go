package protocol

import "time"

// OverdueAfter returns how long after one occurrence of a periodic event, such as a renewal or a
// tick, the next one is overdue. A quarter of the interval allows for jitter.
func OverdueAfter(interval time.Duration) time.Duration { return interval * 5 / 4 }

// CampaignLeadTime returns how long before the end of a silent leader's lease the voters begin to
// campaign. The result is at most limit, and at most a fifth of the lease, so that a few lost
// renewals do not start an election.
func CampaignLeadTime(lease, limit time.Duration) time.Duration { return min(lease/5, limit) }

// LeaderTimeout returns how long a leader's renewals must have stopped before the first voter
// campaigns. limit is as for CampaignLeadTime.
func LeaderTimeout(lease, limit time.Duration) time.Duration {
	return lease - CampaignLeadTime(lease, limit)
}
