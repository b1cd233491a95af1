package protocol

import "time"

// The Raft timeouts. Values that depend on each other are derived here, so that they cannot drift
// apart.
const (
	// MinRaftTimeout and MaxRaftTimeout bound the heartbeat and election timeout of hashicorp/raft,
	// which grows with the lease. Three slow fsyncs fit into MinRaftTimeout.
	MinRaftTimeout = 500 * time.Millisecond
	MaxRaftTimeout = 4 * MinRaftTimeout

	// MaxHeartbeatInterval is the longest pause between two heartbeats: hashicorp/raft sends one
	// every tenth to fifth of its timeout. The pause must stay below MinRaftTimeout, because the
	// nodes of a cluster can have different leases.
	MaxHeartbeatInterval = MaxRaftTimeout / 5

	// ToleratedHeartbeatGap is the longest pause between two Raft messages from a leader that a
	// follower tolerates while the lease renewals of that leader arrive. Such a pause occurs when
	// TCP retransmits under packet loss.
	ToleratedHeartbeatGap = 2 * time.Second

	// LeaderContactWindow is how long after the last Raft message a follower still regards its
	// leader as connected. It is the longest expected pause, plus 50% for delays.
	LeaderContactWindow = max(MaxHeartbeatInterval, ToleratedHeartbeatGap) * 3 / 2

	// DiskStall is how long a write may take before the disk counts as stalled. A leader then hands
	// over the leadership.
	DiskStall = time.Second

	// UnreachedTimeout is how long a group may be down before the leader suspects its own connections,
	// and tries another leader that is not known to be better.
	UnreachedTimeout = 5 * time.Second
)
