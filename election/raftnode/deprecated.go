package raftnode

import "time"

// These constants keep the API of release 8e083f1 for programs that were written against it.
const (
	// HeartbeatTimeout is the fixed heartbeat timeout that release 8e083f1 gave to hashicorp/raft.
	//
	// Deprecated: the timeout depends on the lease; use Timeout.
	HeartbeatTimeout = 500 * time.Millisecond
	// ElectionTimeout is the fixed election timeout that release 8e083f1 gave to hashicorp/raft.
	//
	// Deprecated: the timeout depends on the lease; use Timeout.
	ElectionTimeout = 500 * time.Millisecond
)
