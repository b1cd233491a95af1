package raftnode

// This file changes the servers in Raft's configuration.

import (
	"context"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// AddNonvoter adds a node as a non-voter, so that it receives the log and can catch up. It must be
// called on the leader. If the server is already configured, its address is updated and it keeps
// any vote that it has. The voter set does not change.
func (n *Node) AddNonvoter(ctx context.Context, node fsm.Node) error {
	r, err := n.proposer.raftIfLeader()
	if err != nil {
		return err
	}
	to := voterServer(node)
	if n.local.isConfigured(to.ID, to.Address) {
		return nil
	}
	return n.proposer.changeMembership(ctx, "add "+node.Name, func() raft.IndexFuture {
		return r.AddNonvoter(to.ID, to.Address, 0, enqueueTimeout)
	})
}

// AddVoter promotes a non-voter to a voter. It must be called on the leader. The caller must ensure
// that the node has caught up, and that the last change of voters was long enough ago (lease.md,
// V6).
//
// expected is the voter set that resulted from that change. If it is no longer the last set,
// AddVoter fails with ErrVotersChanged, however long the call was delayed. It fails with
// ErrNotNonvoter if the node was not added by AddNonvoter.
func (n *Node) AddVoter(ctx context.Context, node fsm.Node, expected election.VoterSet) error {
	r, err := n.proposer.raftIfLeader()
	if err != nil {
		return err
	}
	last, err := n.stores.Voters.ConfigIndex(expected)
	if err != nil {
		return fmt.Errorf("promote %s to voter: %w", node.Name, err)
	}
	to := voterServer(node)
	for _, s := range n.local.servers() {
		switch {
		case s.ID != to.ID:
		case s.Address != to.Address:
			return fmt.Errorf("promote %s at %s to voter: its registered address is %s: %w",
				node.Name, to.Address, s.Address, ErrNotNonvoter)
		case s.Suffrage == raft.Voter:
			return nil
		default:
			return n.proposer.changeMembership(ctx, "promote "+node.Name+" to voter", func() raft.IndexFuture {
				return r.AddVoter(to.ID, to.Address, last, enqueueTimeout)
			})
		}
	}
	return fmt.Errorf("promote %s at %s to voter: %w", node.Name, to.Address, ErrNotNonvoter)
}

// DemoteVoter turns a voter into a non-voter, which still receives the log. Demoting a node without
// a vote is not an error. The preconditions and the meaning of expected are the same as for
// RemoveServer. DemoteVoter fails with ErrIsLeader for this node itself.
func (n *Node) DemoteVoter(ctx context.Context, node fsm.Node, expected election.VoterSet) error {
	r, err := n.proposer.raftIfLeader()
	if err != nil {
		return err
	}
	last, err := n.stores.Voters.ConfigIndex(expected)
	switch {
	case err != nil:
		return fmt.Errorf("demote %s: %w", node.Name, err)
	case node.ID == n.cfg.Self.ID:
		return fmt.Errorf("demote %s: transfer leadership first: %w", node.Name, ErrIsLeader)
	case !expected.Has(node.ID):
		return nil
	}
	return n.proposer.changeMembership(ctx, "demote "+node.Name, func() raft.IndexFuture {
		return r.DemoteVoter(serverID(node.ID), last, enqueueTimeout)
	})
}

// RemoveServer removes a voter or non-voter from the Raft configuration. Removing an unknown server
// is not an error. The preconditions and the meaning of expected are the same as for AddVoter.
// RemoveServer fails with ErrLastVoter for the only voter, and with ErrIsLeader for this node
// itself.
func (n *Node) RemoveServer(ctx context.Context, id fsm.InstanceID, expected election.VoterSet) error {
	r, err := n.proposer.raftIfLeader()
	if err != nil {
		return err
	}
	last, err := n.stores.Voters.ConfigIndex(expected)
	if err != nil {
		return fmt.Errorf("remove server %s: %w", id.Short(), err)
	}
	voters := 0
	found := false
	for _, s := range n.local.servers() {
		switch {
		case s.ID == serverID(id):
			found = true
		case s.Suffrage == raft.Voter:
			voters++
		}
	}
	switch {
	case !found:
		return nil
	case voters == 0:
		return fmt.Errorf("remove server %s: %w", id.Short(), ErrLastVoter)
	case id == n.cfg.Self.ID:
		return fmt.Errorf("remove server %s: transfer leadership first: %w", id.Short(), ErrIsLeader)
	}
	return n.proposer.changeMembership(ctx, "remove server "+id.Short(), func() raft.IndexFuture {
		return r.RemoveServer(serverID(id), last, enqueueTimeout)
	})
}

// Bootstrap writes the initial Raft configuration, with all the given nodes as voters. It fails
// with election.ErrHasState if this node already has Raft state. Only the one node that forms the
// cluster may call it.
func (n *Node) Bootstrap(ctx context.Context, nodes []fsm.Node) error {
	r := n.local.raft.Load()
	if r == nil {
		return ErrStopped
	}
	if n.HasState() {
		return fmt.Errorf("bootstrap: %w", election.ErrHasState)
	}
	var c raft.Configuration
	for _, node := range nodes {
		c.Servers = append(c.Servers, voterServer(node))
	}
	if err := runWithContext(ctx, func() error { return translateError(r.BootstrapCluster(c).Error()) }); err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	return nil
}
