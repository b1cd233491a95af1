package cluster

import (
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
)

// unlistedSuccessorWait is how long the status waits for the successor of an automatically removed
// node that `peers` does not list. The wait must end by itself, because the operator has no entry to
// delete if the host never returns.
const unlistedSuccessorWait = time.Hour

// describeExpectedNodes adds to s which nodes the cluster is meant to have. s.Witness must be set.
func (m *Member) describeExpectedNodes(s *nodestatus.Status) {
	peers := *m.peers.Load()
	s.ConfiguredNodes = len(peers)
	if s.Witness != "" && !slices.Contains(peers, m.witness.addr()) {
		s.ConfiguredNodes++
	}
	s.AwaitedSuccessors = awaitedSuccessors(m.raft.State(), peers, time.Now())
}

// AwaitedPeers returns how many of the hosts in `peers` are not nodes of the cluster.
func (m *Member) AwaitedPeers() (n int) {
	nodes := fsm.SortedByName(m.raft.State().Nodes)
	for _, peer := range *m.peers.Load() {
		if !slices.ContainsFunc(nodes, func(node fsm.Node) bool { return node.Address == peer }) {
			n++
		}
	}
	return n
}

// awaitedSuccessors returns the names of the nodes that auto_rejoin has removed, and in whose place
// no node has joined.
func awaitedSuccessors(st *fsm.State, peers []netip.AddrPort, now time.Time) (names []string) {
	for id, removedAt := range st.Vacancies {
		old := st.Retired[id]
		if slices.Contains(peers, old.Address) || now.Sub(removedAt) < unlistedSuccessorWait {
			names = append(names, old.Name)
		}
	}
	slices.Sort(names)
	return names
}
