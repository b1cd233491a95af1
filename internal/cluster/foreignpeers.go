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
	// maxForeignPeers is the maximum number of addresses in a foreignPeerSet.
	maxForeignPeers = 64
	// minListenDuration is the minimum time that a node listens for an existing cluster before it
	// forms a new one. listenRenewals is the number of renewal intervals for which it listens: in each,
	// the members of an existing cluster send to every address in their node list.
	minListenDuration = time.Second
	listenRenewals    = 8
)

// listenDuration returns how long a node listens for an existing cluster before it forms a new one.
// That is at least a lease, because a member may pause for almost that long.
func listenDuration(lease, renew time.Duration) time.Duration {
	return max(minListenDuration, lease, min(listenRenewals*renew, 2*lease))
}

// A foreignPeerSet holds the addresses of nodes that use this cluster's name and key but are not in
// the same cluster as this node.
type foreignPeerSet struct {
	// Signalled when a lease renewal arrives from a node that may lead another cluster.
	leaderSeen syncx.Signal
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

// observeRenewal records the sender of a renewal if it belongs to another cluster. Nodes send
// renewals to every address in their cluster's node list.
func (m *Member) observeRenewal(from netip.AddrPort, r election.Renewal) {
	if r.Cluster.IsZero() || r.Cluster == m.raft.State().Cluster {
		return
	}
	m.foreignPeers.add(from)
	if r.Raft.Role != election.RaftFollower && r.Raft.Role != election.RaftNoLeader {
		m.foreignPeers.leaderSeen.Notify()
	}
}

// knownNodes returns the addresses of current or former members of a cluster with this name and
// key, regardless of `peers`. It is used only while this node has no Raft state.
func (m *Member) knownNodes() []netip.AddrPort {
	out := m.foreignPeers.all()
	for _, peer := range m.gossip.Members() {
		if peer.HasState {
			out = append(out, peer.Address)
		}
	}
	return out
}

// loadAddressBook adds the node addresses that an earlier run saved on disk to m.foreignPeers, the
// nodes to contact outside this node's cluster. A node that has lost its Raft state thus finds its
// previous cluster.
func (m *Member) loadAddressBook() {
	if m.raft.HasState() {
		return
	}
	addrs, err := m.addressBook.lookup(m.cfg.Cluster, m.secrets.Keys().Fingerprints())
	if err != nil {
		m.log.Warn("cannot determine whether this host belonged to a cluster before", "error", err)
	}
	m.foreignPeers.add(addrs...)
}
