package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/votes"
)

var errAddressNotRecorded = errors.New("the cluster has not recorded this node's new address yet")

// mayRequestVotes reports whether self may open Raft connections, given the Raft configuration.
func mayRequestVotes(self fsm.Node, servers []raftnode.Member) bool {
	var recorded netip.AddrPort
	for _, s := range servers {
		if s.ID == self.ID {
			recorded = s.Address
		}
	}
	return votes.MayRequestVotes(self.Address, recorded, len(votersOf(servers)))
}

func votersOf(servers []raftnode.Member) []raftnode.Member {
	return slices.DeleteFunc(slices.Clone(servers), func(s raftnode.Member) bool { return !s.Voter })
}

// recordOwnAddress records this node's new address as soon as the node leads, until ctx is done. In
// a cluster of two, such a leader receives no renewals, and is usually deposed before the next run
// of maintainMembership.
func (m *Member) recordOwnAddress(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.addressOutdated:
		}
		if m.raft.Leader().Self {
			m.announceAddress(ctx)
			m.syncRaftAddresses(ctx)
		}
	}
}

// checkOldAddressVacated returns an error if node asks for a new address while the same instance
// still replies at the registered one, or if ctx ends before that is known.
func (m *Member) checkOldAddressVacated(ctx context.Context, node fsm.Node) error {
	registered, known := m.raft.State().Nodes[node.ID]
	if !known || registered.Address == node.Address {
		return nil
	}
	query, cancel := context.WithTimeout(ctx, duplicateQueryTimeout)
	defer cancel()
	var occupant fsm.Node
	if h, err := m.Client().Hello(query, peerlink.Peer{Address: registered.Address}); err == nil {
		occupant = h.Node
	}
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("check whether node %s still runs at %s: %w", registered.Name, registered.Address, err)
	}
	if votes.MayRecordAddress(registered, occupant) {
		return nil
	}
	m.locator.suspect(instanceClash{registered, node})
	return fmt.Errorf("node %s still runs at %s, so the host at %s has a copy of its data_dir: stop one of them",
		registered.Name, registered.Address, node.Address)
}
