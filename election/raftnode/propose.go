package raftnode

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// Errors returned by Propose, Campaign, Bootstrap and the methods that change the membership.
var (
	// ErrNotLeader means that this node is not the leader. Nothing was proposed.
	ErrNotLeader = errors.New("this node is not the Raft leader")
	// ErrUnknownOutcome means that the entry may or may not be committed eventually. The caller can
	// check the applied state, or retry if the command is idempotent.
	ErrUnknownOutcome = errors.New("the outcome is unknown")
	// ErrBusy means that the leader did not accept the entry in time. Nothing was proposed.
	ErrBusy = errors.New("the Raft leader is busy")
	// ErrStopped means that Raft is not running.
	ErrStopped = errors.New("the Raft node is not running")
	// ErrNotVoter means that the node is not a voter in its newest configuration.
	ErrNotVoter = errors.New("the node is not a voter")
	// ErrNotNonvoter means that the node to be promoted to a voter was not added as a non-voter
	// first.
	ErrNotNonvoter = errors.New("the node is not a non-voter of the cluster")
	// ErrVotersChanged means that the voter set has changed since the caller decided on the change.
	// Nothing was changed.
	ErrVotersChanged = errors.New("the set of voters changed concurrently")
	// ErrLastVoter means that the removal would leave the cluster without a voter.
	ErrLastVoter = errors.New("it is the cluster's last voter")
	// ErrIsLeader means that the server cannot be removed because it is the leader.
	ErrIsLeader = errors.New("it is the Raft leader")
)

// enqueueTimeout limits how long an entry waits for Raft's main loop.
const enqueueTimeout = time.Second

// translateError maps an error from hashicorp/raft to an error that says what happened to the
// entry.
func translateError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return ErrNotLeader
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return ErrBusy
	case errors.Is(err, raft.ErrNotVoter):
		return ErrNotVoter
	case errors.Is(err, raft.ErrCantBootstrap):
		return election.ErrHasState
	}
	// The node lost leadership, was shut down, or had a disk failure during a write. The entry may
	// be in a log, and the next leader may commit it.
	return fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
}

// runWithContext runs a call into hashicorp/raft that takes no context. If ctx is done first, the
// call continues in the background, and the error wraps ErrUnknownOutcome.
func runWithContext(ctx context.Context, call func() error) error {
	result := make(chan error, 1)
	go func() { result <- call() }()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrUnknownOutcome, context.Cause(ctx))
	}
}

// Propose appends a command to the log and waits until it is committed and applied on this node. If
// the state machine rejects the command, Propose returns the error from package fsm. It returns
// ErrNotLeader unless this node is the leader and has already proposed the first command of its
// term.
func (n *Node) Propose(ctx context.Context, c fsm.Command) error {
	r, err := n.raftIfLeader()
	if err != nil {
		return err
	}
	data, err := c.Encode()
	if err != nil {
		return fmt.Errorf("encode command: %w", err)
	}
	term := n.openedTerm.Load()
	began := time.Now()
	return runWithContext(ctx, func() error {
		n.pendingApplies.Add(1)
		defer n.pendingApplies.Add(-1)
		future := r.Apply(data, enqueueTimeout)
		if err := future.Error(); err != nil {
			return translateError(err)
		}
		n.commitLatency.add(time.Since(began))
		n.broadcastCommit(future.Index(), term)
		if err, refused := future.Response().(error); refused {
			return err
		}
		return nil
	})
}

func (n *Node) raftIfLeader() (*raft.Raft, error) {
	r := n.raft.Load()
	if r == nil {
		return nil, ErrStopped
	}
	if r.State() != raft.Leader || n.openedTerm.Load() != r.CurrentTerm() {
		return nil, ErrNotLeader
	}
	return r, nil
}

// AddNonvoter adds a node as a non-voter, so that it receives the log and can catch up. It must be
// called on the leader. If the server is already configured, its address is updated and it keeps
// any vote that it has. The voter set does not change.
func (n *Node) AddNonvoter(ctx context.Context, node fsm.Node) error {
	r, err := n.raftIfLeader()
	if err != nil {
		return err
	}
	to := voterServer(node)
	if n.trans.isConfigured(to.ID, to.Address) {
		return nil
	}
	return n.changeMembership(ctx, "add "+node.Name, func() raft.IndexFuture {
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
	r, err := n.raftIfLeader()
	if err != nil {
		return err
	}
	last, err := n.stores.voters.configIndex(expected)
	if err != nil {
		return fmt.Errorf("promote %s to voter: %w", node.Name, err)
	}
	to := voterServer(node)
	for _, s := range n.servers() {
		switch {
		case s.ID != to.ID:
		case s.Address != to.Address:
			return fmt.Errorf("promote %s at %s to voter: its registered address is %s: %w",
				node.Name, to.Address, s.Address, ErrNotNonvoter)
		case s.Suffrage == raft.Voter:
			return nil
		default:
			return n.changeMembership(ctx, "promote "+node.Name+" to voter", func() raft.IndexFuture {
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
	r, err := n.raftIfLeader()
	if err != nil {
		return err
	}
	last, err := n.stores.voters.configIndex(expected)
	switch {
	case err != nil:
		return fmt.Errorf("demote %s: %w", node.Name, err)
	case node.ID == n.cfg.Self.ID:
		return fmt.Errorf("demote %s: transfer leadership first: %w", node.Name, ErrIsLeader)
	case !expected.Has(node.ID):
		return nil
	}
	return n.changeMembership(ctx, "demote "+node.Name, func() raft.IndexFuture {
		return r.DemoteVoter(serverID(node.ID), last, enqueueTimeout)
	})
}

// RemoveServer removes a voter or non-voter from the Raft configuration. Removing an unknown server
// is not an error. The preconditions and the meaning of expected are the same as for AddVoter.
// RemoveServer fails with ErrLastVoter for the only voter, and with ErrIsLeader for this node
// itself.
func (n *Node) RemoveServer(ctx context.Context, id fsm.InstanceID, expected election.VoterSet) error {
	r, err := n.raftIfLeader()
	if err != nil {
		return err
	}
	last, err := n.stores.voters.configIndex(expected)
	if err != nil {
		return fmt.Errorf("remove server %s: %w", id.Short(), err)
	}
	voters := 0
	found := false
	for _, s := range n.servers() {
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
	return n.changeMembership(ctx, "remove server "+id.Short(), func() raft.IndexFuture {
		return r.RemoveServer(serverID(id), last, enqueueTimeout)
	})
}

// changeMembership performs a configuration change and immediately notifies the followers that it
// is committed. Until some node knows of the commit, a lease also needs a majority of the previous
// voter set (lease.md, V5). If the leader failed before telling the followers, that majority might
// be unreachable without the leader's vote.
func (n *Node) changeMembership(ctx context.Context, op string, call func() raft.IndexFuture) error {
	term := n.openedTerm.Load()
	err := runWithContext(ctx, func() error {
		future := call()
		if err := future.Error(); err != nil {
			return translateError(err)
		}
		n.broadcastCommit(future.Index(), term)
		return nil
	})
	if err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	return nil
}

// Bootstrap writes the initial Raft configuration, with all the given nodes as voters. It fails
// with election.ErrHasState if this node already has Raft state. Only the one node that forms the
// cluster may call it.
func (n *Node) Bootstrap(ctx context.Context, nodes []fsm.Node) error {
	r := n.raft.Load()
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
