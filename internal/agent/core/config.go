package core

import (
	"errors"
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// Config has what a new member of a cluster needs to know.
type Config struct {
	Self fsm.Node
	Boot election.BootID
	// Enrolled is true for the witness of many clusters. The nodes of each cluster say there what it is called and where it is.
	SharedWitness bool
	StartedAt     election.Instant // the process's start
	Lease         time.Duration
	RenewInterval time.Duration
	Grace         time.Duration // the grace of this node's fence, unless a queue holds frames for longer: see Queued
	// LifetimeFence is true if this node has no other fence than the lifetimes of the addresses. Then each lifetime has
	// to follow the deadline exactly. Otherwise lifetimes are only a second line of defence.
	LifetimeFence bool
	// Unfenced is true if there is no cluster, and only the process itself keeps the host from answering.
	Unfenced       bool
	CanRelay       bool          // this host can pass on what belongs to connections that the last owner of a group has kept
	MaxLeaseBound  time.Duration // the longest hold that an earlier process confirmed
	LogAtStart     election.LogAtStart
	InheritedAddrs []InheritedAddr // addresses that an earlier process left; none with LifetimeFence
	// Guarded are the addresses as which an earlier process kept this host from speaking. SpeaksFor are the groups for
	// whose addresses this host may speak without owning them.
	InitialBlocklist []netip.Addr
	SpeaksFor        []string
}

// ErrNoCluster is the answer to requests that only a cluster can fulfil.
var ErrNoCluster = errors.New("election: vrrp has no cluster: this node does what its file says, and nothing is replicated; " +
	"change the file and restart it, or use election: raft")

// AloneConfig has what a new node with election: vrrp needs to know. Such a node is a VRRP router by itself, without a
// cluster.
type StandaloneConfig struct {
	Node      string
	StartedAt election.Instant // the process's start
	Document  fsm.Document     // has this node's priority in each group; MaxHold means nothing here
}
