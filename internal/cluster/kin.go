package cluster

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	// mostKin bounds how many addresses are kept of nodes that speak with the cluster's key.
	maxForeignPeers = 64
	// leastListen is how long a node listens at least before it forms a cluster. The members of an existing one send to each
	// address in its list three times in a lease.
	minListenDuration = time.Second
)

// A kin has the nodes that speak with this cluster's name and key, and are in no cluster with this node.
type foreignPeerSet struct {
	leaderSeen syncx.Signal // signals that a node was heard which may lead another cluster
	mu         sync.Mutex
	addrs      []netip.AddrPort
}

func (s *foreignPeerSet) add(addrs ...netip.AddrPort) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range addrs {
		if len(s.addrs) < maxForeignPeers && !slices.Contains(s.addrs, a) {
			s.addrs = append(s.addrs, a)
		}
	}
}

func (s *foreignPeerSet) all() []netip.AddrPort {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.addrs)
}

// hears notes a renewal from another cluster. A node sends it to every address in its cluster's list.
func (n *Member) observeRenewal(from netip.AddrPort, r election.Renewal) {
	if r.Cluster.IsZero() || r.Cluster == n.raft.State().Cluster {
		return
	}
	n.foreignPeers.add(from)
	if r.Raft.Role != election.RaftFollows && r.Raft.Role != election.RaftSeeks {
		n.foreignPeers.leaderSeen.Notify()
	}
}

// knownNodes returns the nodes that belong or belonged to a cluster of this name and key, whatever `peers` says. Only a node
// without state asks for them.
func (n *Member) knownNodes() []netip.AddrPort {
	out := n.foreignPeers.all()
	for _, m := range n.gossip.Members() {
		if m.HasState {
			out = append(out, m.Address)
		}
	}
	return out
}

// recall makes a node without state ask the nodes that were in a cluster with this host.
func (n *Member) loadAddressBook() {
	if n.raft.HasState() {
		return
	}
	addrs, err := n.book.lookup(n.cfg.Cluster, n.secrets.Keys().Fingerprints())
	if err != nil {
		n.log.Warn("it is not known whether this host was in a cluster before", "error", err)
	}
	n.foreignPeers.add(addrs...)
}
