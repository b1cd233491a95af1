package config

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/vrrpcompat"
)

// failoverMargin is how long a failover may take after the old owner's lease has run out. It covers a lost round of campaigns (50
// ms for each voter, and a lease until the next round), an election, two commits on a busy disk, and the new owner's
// announcement.
//
// If all campaigns are lost, Raft's own timers start an election after a second or more (raftnode.Timeout). The interval of
// adverts does not have to cover that.
const failoverMargin = 600 * time.Millisecond

// WorstFailover returns the longest time from the loss of an owner to the first advert of the next one. Each voter must wait
// until its note of the old lease has run out, and the rest is failoverMargin.
func WorstFailover(lease, grace time.Duration) time.Duration {
	return election.WithDrift(lease+grace) + failoverMargin
}

// Grace returns how long after the deadline of a lease an answer may still pass the node's fence. The node tells it to the voters
// with the lease.
func (c *Config) Grace() time.Duration {
	if c.Fence == Lifetime {
		return election.GraceLifetime
	}
	return election.GraceBPF
}

// Outrun says whether a backup outside the cluster could claim a group during the longest failover, because the adverts have this
// interval. It also says what to write instead. Both are empty if it could not.
//
// It assumes that the backup has the group's own priority. A better one would be Active already, and a worse one waits longer.
func CheckAdvertInterval(v fsm.VRRP, worstFailover time.Duration) (text, hint string) {
	version, priority := vrrpcompat.Version(v.Version), vrrpcompat.Priority(v.Priority)
	interval, err := vrrpcompat.IntervalOf(version, v.Interval)
	if v.ID == 0 || err != nil || !version.Outruns(priority, interval, worstFailover) {
		return "", ""
	}
	hint = "write a shorter lease"
	if minInterval, ok := version.ShortestInterval(priority, worstFailover); ok {
		hint = fmt.Sprintf("write interval: %s or more, or a shorter lease", minInterval.Duration())
	}
	if version == vrrpcompat.V2 {
		hint += "; version 2 wants the same interval in all routers"
	}
	return fmt.Sprintf("adverts every %s let an outside backup claim the group %s after its owner is lost, and a node of this cluster may need %s",
		interval.Duration(), version.EarliestClaim(priority, interval).Round(time.Millisecond), worstFailover.Round(time.Millisecond)), hint
}
