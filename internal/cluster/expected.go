package cluster

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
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

// awaitedSuccessors returns the names of the nodes that auto_rejoin has removed, and in whose place
// no node has joined.
func awaitedSuccessors(st *fsm.State, peers []netip.AddrPort, now time.Time) (names []string) {
	var removals []*fsm.Event
	for _, e := range st.Events {
		switch {
		case core.IsAutomaticRemoval(e):
			removals = append(removals, e)
		case e.Kind == fsm.EventJoined && len(removals) > 0:
			joined := cmp.Or(st.Nodes[e.Node], st.Retired[e.Node])
			isReplaced := func(removal *fsm.Event) bool { return joined.Replaces(st.Retired[removal.Node]) }
			if slices.ContainsFunc(removals, isReplaced) {
				removals = slices.DeleteFunc(removals, isReplaced)
			} else {
				removals = removals[1:] // a host with another name and address fills the oldest gap
			}
		}
	}
	for _, e := range removals {
		if old := st.Retired[e.Node]; slices.Contains(peers, old.Address) || now.Sub(e.At) < unlistedSuccessorWait {
			names = append(names, old.Name)
		}
	}
	return names
}
