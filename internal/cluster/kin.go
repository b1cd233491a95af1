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
	mostKin = 64
	// leastListen is how long a node listens at least before it forms a cluster. The members of an existing one send to each
	// address in its list three times in a lease.
	leastListen = time.Second
)

// A kin has the nodes that speak with this cluster's name and key, and are in no cluster with this node.
type kin struct {
	spoke syncx.Signal // signals that a node was heard which may lead another cluster
	mu    sync.Mutex
	at    []netip.AddrPort
}

func (k *kin) add(at ...netip.AddrPort) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, a := range at {
		if len(k.at) < mostKin && !slices.Contains(k.at, a) {
			k.at = append(k.at, a)
		}
	}
}

func (k *kin) all() []netip.AddrPort {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.at)
}

// hears notes a renewal from another cluster. A node sends it to every address in its cluster's list.
func (n *Member) hears(from netip.AddrPort, r election.Renewal) {
	if r.Cluster.IsZero() || r.Cluster == n.raft.State().Cluster {
		return
	}
	n.kin.add(from)
	if r.Raft.Role != election.RaftFollows && r.Raft.Role != election.RaftSeeks {
		n.kin.spoke.Send()
	}
}

// knownNodes returns the nodes that belong or belonged to a cluster of this name and key, whatever `peers` says. Only a node
// without state asks for them.
func (n *Member) knownNodes() []netip.AddrPort {
	out := n.kin.all()
	for _, m := range n.gossip.Members() {
		if m.HasState {
			out = append(out, m.Address)
		}
	}
	return out
}

// recall makes a node without state ask the nodes that were in a cluster with this host.
func (n *Member) recall() {
	if n.raft.HasState() {
		return
	}
	at, err := n.book.recall(n.cfg.Cluster, n.secrets.Keys().Fingerprints())
	if err != nil {
		n.log.Warn("it is not known whether this host was in a cluster before", "error", err)
	}
	n.kin.add(at...)
}
