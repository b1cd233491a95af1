// Package protocol defines the values on which all nodes of a cluster, and a shared witness, must
// agree. A change to one of them must work in a cluster of mixed releases.
package protocol

// MaxRPCBodySize is the size limit for requests and replies between nodes, in bytes. The transport
// enforces the limit, and validation rejects a cluster configuration that could not be sent. A
// configuration with a thousand groups takes about 300 KiB.
const MaxRPCBodySize = 1 << 20

// MaxSnapshotSize is the size in bytes of the largest Raft snapshot that passes to or from a shared witness.
// It allows for a history of 32 configurations of the maximum size.
const MaxSnapshotSize = 64 << 20
