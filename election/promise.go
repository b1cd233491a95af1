package election

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A BootstrapPromise is a node's durable commitment to form or join no cluster other than the one
// described. The node that forms the cluster, the bootstrapper, collects the promise from every
// node before it bootstraps. It stores its own promise first, which also preserves its plan across
// a restart.
//
// A node makes only one promise. Only the same bootstrapper instance may replace it: that instance
// can ask again only while it has no Raft state, which proves that the earlier cluster was never
// formed. A promise to an instance that has lost its disk remains binding, because that instance
// may already have formed the cluster with other nodes. An operator who knows that it did not can
// remove the data directories of all nodes that made the promise and never joined.
type BootstrapPromise struct {
	Cluster  fsm.ClusterID
	Name     string
	Former   fsm.InstanceID // the bootstrapper
	Nodes    []fsm.Node     // the initial voters, sorted by address
	Document fsm.Document
}

// IsZero reports whether p is empty, meaning that the node has not promised to join any new
// cluster.
func (p BootstrapPromise) IsZero() bool { return p.Former.IsZero() }

// bootstrapper returns the node that forms the promised cluster.
func (p BootstrapPromise) bootstrapper() (fsm.Node, bool) {
	return slicesx.Find(p.Nodes, func(n fsm.Node) bool { return n.ID == p.Former })
}

// isGivenToOther reports whether p is a promise to join a cluster that is bootstrapped by a node
// other than id.
func (p BootstrapPromise) isGivenToOther(id fsm.InstanceID) bool {
	return !p.IsZero() && p.Former != id
}

// Errors returned by CheckBootstrapPromise.
var (
	// ErrHasState means that the node already belongs to a cluster.
	ErrHasState = errors.New("the node already has Raft state")
	// ErrAlreadyPromised means that the node has already promised to join the cluster that another
	// node is bootstrapping.
	ErrAlreadyPromised = errors.New("the node has already agreed to bootstrap another cluster")
	// ErrBadPromise means that the requested promise does not match the node's own configuration.
	ErrBadPromise = errors.New("the bootstrap request does not match this node")
)

// CheckBootstrapPromise returns nil if the node described by self may make the requested bootstrap
// promise. Otherwise the error wraps ErrHasState, ErrAlreadyPromised or ErrBadPromise. The node
// must write the promise to disk before it reports success.
func CheckBootstrapPromise(self Hello, requested BootstrapPromise) error {
	if self.HasState {
		return ErrHasState
	}
	bootstrapper, ok := requested.bootstrapper()
	if !ok || requested.Cluster.IsZero() {
		return fmt.Errorf("%w: it lacks a cluster id, or its bootstrapping node is not among its nodes", ErrBadPromise)
	}
	if requested.Name != self.Cluster {
		return fmt.Errorf("%w: it is for cluster %q, this node belongs to %q",
			ErrBadPromise, requested.Name, self.Cluster)
	}
	if existing := self.Pledge; existing.isGivenToOther(requested.Former) {
		return fmt.Errorf("%w: it agreed with instance %s on cluster %s, and this request is from instance %s; if "+
			"the first cluster was never formed, delete this node's data directory",
			ErrAlreadyPromised, existing.Former, existing.Cluster, requested.Former)
	}
	var addresses []netip.AddrPort
	for _, n := range requested.Nodes {
		addresses = append(addresses, n.Address)
	}
	peers := self.foundingAddresses()
	addresses = sortedPeers(addresses)
	if !slices.Equal(addresses, peers) || len(requested.Nodes) != len(peers) {
		return fmt.Errorf("%w: it lists %s, this node's peers are %s",
			ErrBadPromise, formatAddresses(addresses), formatAddresses(peers))
	}
	if bootstrapper.Address != peers[0] {
		return fmt.Errorf("%w: it is from %s, but the lowest address is %s",
			ErrBadPromise, describeNode(bootstrapper), peers[0])
	}
	if !slices.Contains(requested.Nodes, self.Node) {
		return fmt.Errorf("%w: it does not list this node as %s, instance %s, %s",
			ErrBadPromise, describeNode(self.Node), self.Node.ID, self.Node.Role)
	}
	return nil
}
