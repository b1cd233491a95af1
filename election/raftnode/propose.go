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

// Errors of Propose, Campaign, AddNonvoter, AddVoter, RemoveServer and Bootstrap.
var (
	// ErrNotLeader means that this node does not lead. Nothing was proposed.
	ErrNotLeader = errors.New("this node is not the Raft leader")
	// ErrUnknownOutcome means that the entry may still be committed, or may not be. The caller can look at what is applied, or
	// propose something again that may be there twice.
	ErrUnknownOutcome = errors.New("the outcome is not known")
	// ErrBusy means that the leader did not take the entry in time. Nothing was proposed.
	ErrBusy = errors.New("the Raft leader is busy")
	// ErrStopped means that Raft does not run.
	ErrStopped = errors.New("the Raft node is not running")
	// ErrNotVoter means that the node has no vote in its newest configuration.
	ErrNotVoter = errors.New("the node has no vote")
	// ErrNotNonvoter means that a node was to become a voter without having been a non-voter first.
	ErrNotNonvoter = errors.New("the node is not a non-voter of the cluster")
	// ErrVotersChanged means that the voters have changed since the caller judged the change. Nothing was changed.
	ErrVotersChanged = errors.New("the voters have changed since this was decided")
	// ErrLastVoter means that no voter would be left.
	ErrLastVoter = errors.New("it is the cluster's last voter")
	// ErrLeads means that the leader cannot be removed while it leads.
	ErrLeads = errors.New("it is the Raft leader")
)

// enqueueWait bounds how long an entry waits for the library's loop.
const enqueueTimeout = time.Second

// outcome returns what an error of the library means for an entry.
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
	// The node lost its leadership, was shut down, or its disk failed during a write. The entry can be in a log, and
	// the next leader may commit it.
	return fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
}

// await runs a call of the library that takes no context. If ctx ends first, the call goes on, and its result is not known.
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

// Propose returns when a command is committed and applied here. It returns an error of fsm if the command was applied and
// refused. Only the leader can propose, and it lets nothing pass before the first command of its term.
func (n *Node) Propose(ctx context.Context, c fsm.Command) error {
	r, err := n.raftIfLeader()
	if err != nil {
		return err
	}
	data, err := c.Encode()
	if err != nil {
		return fmt.Errorf("encode command: %w", err)
	}
	term, began := n.openedTerm.Load(), time.Now()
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

// Campaign makes this node stand for election at once, whoever leads, by a message to itself over its own transport (design.md
// 3.4). If there is a leader, it is deposed. Campaign returns when the node has begun, and not when it has won. It fails with
// ErrNotVoter if the node has no vote or no log.
func (n *Node) Campaign(ctx context.Context) error {
	r := n.raft.Load()
	if r == nil {
		return ErrStopped
	}
	if r.LastIndex() == 0 || !n.VoterLog().Last.Has(n.cfg.Self.ID) {
		return fmt.Errorf("campaign: %w", ErrNotVoter)
	}
	if r.State() == raft.Leader {
		return nil
	}
	err := runWithContext(ctx, func() error {
		request := raft.TimeoutNowRequest{RPCHeader: n.rpcHeader(n.id, n.addr)}
		return n.trans.TimeoutNow(n.id, n.addr, &request, new(raft.TimeoutNowResponse))
	})
	if err != nil {
		return fmt.Errorf("campaign: %w", err)
	}
	return nil
}

// AddNonvoter makes the leader send a node the log without giving it a vote, so that it can catch up. Only the leader can do
// this. A server that is there already keeps its vote if it has one, and gets the node's new address. The set of voters does not
// change.
func (n *Node) AddNonvoter(ctx context.Context, node fsm.Node) error {
	r, err := n.raftIfLeader()
	if err != nil {
		return err
	}
	to := voterServer(node)
	if n.trans.isConfigured(to.ID, to.Address) {
		return nil
	}
	return n.changeMembership(ctx, "add "+node.Name, func() raft.IndexFuture { return r.AddNonvoter(to.ID, to.Address, 0, enqueueTimeout) })
}

// AddVoter gives a non-voter its vote. Only the leader can do this, and only if the caller knows that the node has caught up, and
// that the last change of voters was long enough ago (lease.md, V6). over is the set since that change. If it is no longer the
// last set, AddVoter fails with ErrVotersChanged, however late the call is made. It fails with ErrNotNonvoter for a node that
// AddNonvoter has not added.
func (n *Node) AddVoter(ctx context.Context, node fsm.Node, expected election.VoterSet) error {
	r, err := n.raftIfLeader()
	if err != nil {
		return err
	}
	last, err := n.stores.voters.configIndex(expected)
	if err != nil {
		return fmt.Errorf("give %s a vote: %w", node.Name, err)
	}
	to := voterServer(node)
	for _, s := range n.servers() {
		switch {
		case s.ID != to.ID:
		case s.Address != to.Address:
			return fmt.Errorf("give %s at %s a vote: the cluster has it at %s: %w", node.Name, to.Address, s.Address, ErrNotNonvoter)
		case s.Suffrage == raft.Voter:
			return nil
		default:
			return n.changeMembership(ctx, "give "+node.Name+" a vote", func() raft.IndexFuture { return r.AddVoter(to.ID, to.Address, last, enqueueTimeout) })
		}
	}
	return fmt.Errorf("give %s at %s a vote: %w", node.Name, to.Address, ErrNotNonvoter)
}

// RemoveServer removes a server from the cluster's configuration, whether it has a vote or not. It is no error if the server is
// not there. The same conditions apply as for AddVoter. It fails with ErrLastVoter for the only voter, and with ErrLeads for this
// node itself.
func (n *Node) RemoveServer(ctx context.Context, id fsm.InstanceID, expected election.VoterSet) error {
	r, err := n.raftIfLeader()
	if err != nil {
		return err
	}
	last, err := n.stores.voters.configIndex(expected)
	if err != nil {
		return fmt.Errorf("remove server %s: %w", id.Short(), err)
	}
	voters, found := 0, false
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
		return fmt.Errorf("remove server %s: it leads, so hand the leadership over first: %w", id.Short(), ErrLeads)
	}
	return n.changeMembership(ctx, "remove server "+id.Short(), func() raft.IndexFuture { return r.RemoveServer(serverID(id), last, enqueueTimeout) })
}

// change makes a change of the servers, and tells the others at once that it is committed. Until somebody knows that, a lease also
// needs a majority of the voters before (lease.md, V5). So if the leader were lost first, its vote would be missed.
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

// Bootstrap writes the first configuration, in which all nodes are voters. It fails with election.ErrHasState on a node that has
// state. Only the one node that forms the cluster may call it.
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
