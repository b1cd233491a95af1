package timing

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/protocol"
)

// CompoundFailover returns the worst-case failover time if several faults coincide, for example
// one-way cuts on different links, or a crash and a hung disk. It is the sum of the delays that such
// faults can add to config.WorstFailover. docs/maintainers/availability.md derives it.
func CompoundFailover(lease, grace time.Duration) time.Duration {
	// An owner that cannot receive stops renewing after two leases, and looks alive for one more.
	detection := 3 * lease
	// Raft's own timers elect a leader if every campaign is lost.
	fallbackElection := 3 * raftnode.TimeoutForLease(lease)
	// The first successor may have a fault that is not known yet, or only another leader may reach it.
	failedTakeover := max(election.TakeoverTimeoutLeases*lease, protocol.UnreachedTimeout)
	return detection + protocol.DiskStall + fallbackElection + failedTakeover + config.WorstFailover(lease, grace)
}

// CompoundFailoverWithDisks is to CompoundFailover what config.WorstFailoverWithDisks is to
// config.WorstFailover. The disks count twice, because the faults may cause a second election.
func CompoundFailoverWithDisks(lease, grace, sync time.Duration) time.Duration {
	return CompoundFailover(lease, grace) + 2*protocol.DiskDelay(sync)
}
