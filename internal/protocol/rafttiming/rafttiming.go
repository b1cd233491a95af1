// Package rafttiming defines the Raft timeouts on which cluster nodes and the shared witness must
// agree. Values that depend on each other are derived here, so that they cannot drift apart.
package rafttiming

import "time"

const (
	// MinTimeout and MaxTimeout bound the heartbeat and election timeout of hashicorp/raft, which
	// grows with the lease. Three slow fsyncs fit into MinTimeout.
	MinTimeout = 500 * time.Millisecond
	MaxTimeout = 4 * MinTimeout

	// MaxHeartbeatInterval is the longest pause between two heartbeats: hashicorp/raft sends one
	// every tenth to fifth of its timeout. The pause must stay below MinTimeout, because the nodes
	// of a cluster can have different leases.
	MaxHeartbeatInterval = MaxTimeout / 5

	// LegacyHeartbeatInterval is the longest pause between two Raft messages from a leader of
	// releases add7414 to 004fe3d9. Those leaders withhold heartbeats while lease renewals arrive.
	LegacyHeartbeatInterval = 2 * time.Second

	// LeaderContactWindow is how long after the last Raft message a follower still regards its
	// leader as connected. It is the longest pause between heartbeats in any quorate release, plus
	// 50% for delays.
	LeaderContactWindow = max(MaxHeartbeatInterval, LegacyHeartbeatInterval) * 3 / 2

	// DiskStall is how long a write may take before the disk counts as stalled. A leader then hands
	// over the leadership.
	DiskStall = time.Second

	// UnreachedTimeout is how long a group may be down before the leader suspects its own connections,
	// and tries another leader that is not known to be better.
	UnreachedTimeout = 5 * time.Second
)
