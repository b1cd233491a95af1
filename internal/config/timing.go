package config

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/vrrpcompat"
)

// failoverMargin is the time allowed for a failover after the previous owner's lease has expired.
// It covers one failed round of attempts to become Raft leader (50 ms per voter, plus one lease
// until the next round), an election, two commits on a busy disk, and the new owner's announcement.
//
// If all those attempts fail, Raft's own timers start an election after a second or more
// (raftnode.TimeoutForLease). The advert interval is not required to cover that case.
const failoverMargin = 600 * time.Millisecond

// WorstFailover returns the maximum time from the loss of an owner to the first VRRP advert of its
// successor: the time until the voters consider the old owner's lease expired, plus failoverMargin.
func WorstFailover(lease, grace time.Duration) time.Duration {
	return election.AddDriftMargin(lease+grace) + failoverMargin
}

// WorstFailoverWithDisks returns the worst-case failover time that operators are told:
// WorstFailover plus the time for the voters' disks, the slowest of which takes sync for one sync.
// Validation must use WorstFailover instead, so that the validity of a file never depends on a
// measurement.
func WorstFailoverWithDisks(lease, grace, sync time.Duration) time.Duration {
	return WorstFailover(lease, grace) + protocol.DiskDelay(sync)
}

// Grace returns the node's grace period: how long traffic for a VIP might still pass after the
// lease has expired, which depends on the fence key. The node sends it to the voters along with its
// lease duration.
func (c *Config) Grace() time.Duration {
	if c.Fence == Lifetime {
		return election.GraceWithLifetimeFence
	}
	return election.GraceWithBPFFence
}

// CheckAdvertInterval checks whether the advert interval of v lets a VRRP backup outside the
// cluster claim the group during a failover that takes worstFailover. If so, it returns a
// description of the problem and a hint. Otherwise both are empty.
//
// It assumes that the backup has the same priority as the group. A backup with a higher priority
// would already be Active, and one with a lower priority waits longer.
func CheckAdvertInterval(v fsm.VRRP, worstFailover time.Duration) (text, hint string) {
	version := vrrpcompat.Version(v.Version)
	priority := vrrpcompat.Priority(v.Priority)
	interval, err := vrrpcompat.IntervalOf(version, v.Interval)
	if v.ID == 0 || err != nil || !version.BackupTakesOverWithin(priority, interval, worstFailover) {
		return "", ""
	}
	hint = "use a shorter lease"
	if minInterval, ok := version.ShortestInterval(priority, worstFailover); ok {
		hint = fmt.Sprintf("set interval to %s or more, or use a shorter lease", minInterval.Duration())
	}
	if version == vrrpcompat.V2 {
		hint += "; version 2 requires the same interval on all routers"
	}
	return fmt.Sprintf("with adverts every %s, an external backup router takes over %s after the owner fails, but this "+
		"cluster's failover can take %s",
		interval.Duration(), version.EarliestTakeover(priority, interval).Round(time.Millisecond),
		worstFailover.Round(time.Millisecond)), hint
}
