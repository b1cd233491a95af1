package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
)

// A node that starts at a new address may be a copy of a host that is still running. It therefore
// takes part in Raft only after a leader, elected by the other voters, has recorded the address.

// maxVotersAllNeeded is the largest number of voters at which a majority needs every one of them.
const maxVotersAllNeeded = 2

var errAddressNotRecorded = errors.New("the cluster has not recorded this node's new address yet")

// mayRequestVotes reports whether self may open Raft connections, given the Raft configuration.
// Without this rule, copies of the hosts could elect a leader with a voter that they share with the
// originals, such as a witness. A cluster of two is exempt, because the other voter could never
// record the address alone.
//
//quorate:rule no-election-from-new-address
func mayRequestVotes(self fsm.Node, servers []raftnode.Member) bool {
	moved := slices.ContainsFunc(servers, func(s raftnode.Member) bool {
		return s.ID == self.ID && s.Address != self.Address
	})
	return !moved || len(votersOf(servers)) <= maxVotersAllNeeded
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
// still replies at the registered one.
//
//quorate:rule copy-never-displaces-original
func (m *Member) checkOldAddressVacated(ctx context.Context, node fsm.Node) error {
	registered, known := m.raft.State().Nodes[node.ID]
	if !known || registered.Address == node.Address {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, duplicateQueryTimeout)
	defer cancel()
	h, err := m.Client().Hello(ctx, peerlink.Peer{Address: registered.Address})
	stillThere := err == nil && h.Node.ID == node.ID && h.Node.Address == registered.Address
	if !stillThere {
		return nil
	}
	m.locator.suspect(instanceClash{registered, node})
	return fmt.Errorf("node %s still runs at %s, so the host at %s has a copy of its data_dir: stop one of them",
		registered.Name, registered.Address, node.Address)
}
