package raftnode

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/raftnode/internal/raftlog"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/syncx"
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
	ErrVotersChanged = raftlog.ErrVotersChanged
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
	returned, err := syncx.Await(ctx, func() (bool, error) { return true, call() })
	if !returned {
		return fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	}
	return err
}

// Propose appends a command to the log and waits until it is committed and applied on this node. If
// the state machine rejects the command, Propose returns the error from package fsm. It returns
// ErrNotLeader unless this node is the leader and has already proposed the first command of its
// term.
func (n *Node) Propose(ctx context.Context, c fsm.Command) error {
	return n.proposer.propose(ctx, c)
}

// A proposer appends entries to the log while this node is the leader.
type proposer struct {
	local        *localServer
	onCommit     func(index, term uint64) // called for each entry that this node has committed
	onLeadFailed func()                   // called when openTerm should be tried again

	openedTerm     atomic.Uint64   // the term for which this node has proposed fsm.Lead
	pendingApplies atomic.Int64    // the number of proposed commands that await a result
	commitLatency  latencyRecorder // the latency of propose
}

func (p *proposer) propose(ctx context.Context, c fsm.Command) error {
	r, err := p.raftIfLeader()
	if err != nil {
		return err
	}
	data, err := c.Encode()
	if err != nil {
		return fmt.Errorf("encode command: %w", err)
	}
	term := p.openedTerm.Load()
	began := time.Now()
	return runWithContext(ctx, func() error {
		p.pendingApplies.Add(1)
		defer p.pendingApplies.Add(-1)
		future := r.Apply(data, enqueueTimeout)
		if err := future.Error(); err != nil {
			return translateError(err)
		}
		p.commitLatency.add(time.Since(began))
		p.onCommit(future.Index(), term)
		if err, refused := future.Response().(error); refused {
			return err
		}
		return nil
	})
}

func (p *proposer) raftIfLeader() (*raft.Raft, error) {
	r := p.local.raft.Load()
	if r == nil {
		return nil, ErrStopped
	}
	if r.State() != raft.Leader || p.openedTerm.Load() != r.CurrentTerm() {
		return nil, ErrNotLeader
	}
	return r, nil
}

// changeMembership performs a configuration change and immediately notifies the followers that it
// is committed. Until some node knows of the commit, a lease also needs a majority of the previous
// voter set (lease.md, V5). If the leader failed before telling the followers, that majority might
// be unreachable without the leader's vote.
func (p *proposer) changeMembership(ctx context.Context, op string, call func() raft.IndexFuture) error {
	term := p.openedTerm.Load()
	err := runWithContext(ctx, func() error {
		future := call()
		if err := future.Error(); err != nil {
			return translateError(err)
		}
		p.onCommit(future.Index(), term)
		return nil
	})
	if err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	return nil
}

// leadEnqueueTimeout limits how long the first command of a term waits for Raft's main loop. After
// a timeout the node checks again whether it is the leader.
const leadEnqueueTimeout = 250 * time.Millisecond

// openTerm proposes the Lead command, the first command of each term that this node leads, unless it
// has already done so. All other commands are rejected until that one is queued.
func (p *proposer) openTerm(r *raft.Raft, term uint64) {
	if p.openedTerm.Load() == term {
		return
	}
	data, err := fsm.Command{Lead: &fsm.Lead{Node: p.local.instance}, At: time.Now()}.Encode()
	if err != nil {
		p.local.stopWith(err)
		return
	}
	p.pendingApplies.Add(1)
	future := r.Apply(data, leadEnqueueTimeout) // returns once the command is queued
	p.openedTerm.Store(term)
	go func() {
		defer p.pendingApplies.Add(-1)
		err := future.Error()
		if err == nil {
			p.onCommit(future.Index(), term)
		} else if p.openedTerm.CompareAndSwap(term, 0) {
			p.onLeadFailed()
		}
	}()
}

// drainApplies waits briefly for the results of pending commands. A command that is committed but
// not yet applied when Raft shuts down never gets a result.
func (p *proposer) drainApplies() {
	const maxWait, step = 100 * time.Millisecond, time.Millisecond
	for waited := time.Duration(0); p.pendingApplies.Load() > 0 && waited < maxWait; waited += step {
		time.Sleep(step)
	}
}
