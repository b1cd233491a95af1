package config

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/protocol"
)

// failoverMargin is the time allowed for a failover after the previous owner's lease has expired.
// It covers one failed round of attempts to become Raft leader (50 ms per voter, plus one lease
// until the next round), an election, two commits on a busy disk, and the new owner's announcement.
//
// If all those attempts fail, Raft's own timers start an election after a second or more
// (raftnode.TimeoutForLease). The margin does not cover that case.
const failoverMargin = 600 * time.Millisecond

// WorstFailover returns the maximum time from the loss of an owner to the first VRRP advert of its
// successor: the time until the voters consider the old owner's lease expired, plus failoverMargin.
func WorstFailover(lease, grace time.Duration) time.Duration {
	return election.AddDriftMargin(lease+grace) + failoverMargin
}

// WorstFailoverWithDisks returns the worst-case failover time that operators are told:
// WorstFailover plus the time for the voters' disks, the slowest of which takes sync for one sync.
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
