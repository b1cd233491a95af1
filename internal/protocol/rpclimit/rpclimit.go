// Package rpclimit defines the size limit of RPCs between nodes. The transport enforces the limit,
// and configuration validation uses it to reject a cluster configuration that could not be sent.
package rpclimit

// MaxBodySize is the size limit for requests and replies, in bytes. A cluster configuration with a
// thousand groups takes about 300 KiB.
const MaxBodySize = 1 << 20
