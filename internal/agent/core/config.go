package core

import (
	"errors"
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// Config holds the settings and the startup state of a cluster member.
type Config struct {
	Self fsm.Node
	Boot election.BootID
	// SharedWitness is true on a shared witness. Its name and address in each cluster are set by
	// the nodes of that cluster.
	SharedWitness bool
	StartedAt     election.Instant // start time of the process
	Lease         time.Duration
	RenewInterval time.Duration
	// Grace is the grace period of this node's fence. A transmit queue that delays frames for
	// longer extends it; see QueueDelaysChanged.
	Grace time.Duration
	// LifetimeFence is true if address lifetimes are this node's only fence. Each lifetime must
	// then track the deadline exactly. Otherwise lifetimes are only a second line of defence.
	LifetimeFence bool
	// Unfenced is true if there is no cluster, so that only the process itself stops the host from
	// serving a VIP.
	Unfenced bool
	// CanRelay is true if this host can relay connections to the previous owner of a group.
	CanRelay      bool
	MaxLeaseBound time.Duration // longest lease bound that a previous run confirmed
	LogAtStart    election.LogAtStart
	// InheritedAddrs are the VIPs that a previous run left open. There are none with LifetimeFence.
	InheritedAddrs []InheritedAddr
	// InitialBlocklist is the blocklist that the previous run left in the fence. SpeaksFor lists
	// the groups whose VIPs this host may send from without owning them.
	InitialBlocklist []netip.Addr
	SpeaksFor        []string
}

// ErrNoCluster is returned with election: vrrp for requests that require a cluster.
var ErrNoCluster = errors.New("election: vrrp has no cluster: this node does what its file says, and nothing is replicated; " +
	"change the file and restart it, or use election: raft")

// StandaloneConfig configures a node with election: vrrp, which runs as a plain VRRP router without
// a cluster.
type StandaloneConfig struct {
	Node      string
	StartedAt election.Instant // start time of the process
	// Document contains this node's priority in each group. Its MaxHold is unused.
	Document fsm.Document
}
