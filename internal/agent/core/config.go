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
	// SharedWitness is true on a witness that serves several clusters. Its name and address in each
	// cluster are set by the nodes of that cluster.
	SharedWitness bool
	StartedAt     election.Instant // start time of the process
	Lease         time.Duration
	RenewInterval time.Duration
	// Grace is how long after a lease deadline this node's last frame can still leave the host. A
	// transmit queue that delays frames for longer extends it; see QueueDelaysChanged.
	Grace time.Duration
	// LifetimeFence is true if lease expiry is enforced only by the kernel's address lifetimes,
	// without the BPF fence. Each lifetime must then track the lease deadline exactly. Otherwise
	// lifetimes are only a second line of defence.
	LifetimeFence bool
	// Standalone is true if there is no cluster, so that only the process itself stops the host
	// from serving a VIP.
	Standalone bool
	// CanRelay is true if this host's kernel and fence can forward the packets of established
	// connections to the previous owner of a group. See also NodeState.IsRelayAvailable.
	CanRelay bool
	// MaxLeaseBound is the longest lease bound (a lease plus its grace period) that this node
	// confirmed as a voter before the daemon restarted.
	MaxLeaseBound time.Duration
	LogAtStart    election.StartupLogPosition
	// InheritedAddrs are the VIPs that the host still serves under the lease of a previous run of
	// the daemon. There are none if address lifetimes enforce the leases instead of BPF
	// (LifetimeFence).
	InheritedAddrs []InheritedAddr
	// InitialBlocklist is the blocklist of the previous run. SpeaksFor lists the groups whose VIPs
	// this host is allowed to send from without owning them.
	InitialBlocklist []netip.Addr
	SpeaksFor        []string
	// ServiceRecord is the last record that a previous run has stored; zero if there is none.
	ServiceRecord ServiceRecord
}

// ErrNoCluster is returned for requests that require a cluster if the node runs standalone
// ("election: vrrp").
var ErrNoCluster = errors.New("this command needs a cluster, and election: vrrp does not use one. Edit the " +
	"configuration file and restart quorate, or use election: raft")

// StandaloneConfig configures a node with election: vrrp, which runs as a plain VRRP router without
// a cluster.
type StandaloneConfig struct {
	Node      string
	StartedAt election.Instant // start time of the process
	// Document is the configuration of the groups, including this node's priority in each. Its
	// MaxHold field, the limit on lease durations, is unused.
	Document      fsm.Document
	ServiceRecord ServiceRecord // see Config.ServiceRecord
}
