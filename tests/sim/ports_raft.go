package sim

import (
	"context"
	"errors"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/sim/raftmodel"
)

// A raftPort gives the agent access to the Raft model.
type raftPort struct{ *process }

var errTimeout = errors.New("the outcome is unknown: timed out")

// await calls begin to start an asynchronous operation, and suspends the current coroutine until
// the operation calls done or ctx expires.
func (p *process) await(ctx context.Context, begin func(done func(error))) error {
	c := p.current
	var result error
	finished := false
	waiting := false
	done := func(err error) {
		if finished {
			return
		}
		finished = true
		result = err
		if waiting {
			p.w.after(0, func() { p.resume(c) })
		}
	}
	if b, ok := ctx.(deadlineContext); ok {
		p.w.after(b.deadline-p.w.now, func() { done(errTimeout) })
	}
	begin(done)
	if !finished {
		waiting = true
		c.wait()
	}
	return result
}

// Propose sends cmd to the current leader and waits for the outcome.
func (p raftPort) Propose(ctx context.Context, cmd fsm.Command) error {
	if p.w.placement != nil {
		p.w.placement.checkProposal(p.host, cmd)
	}
	p.w.services.checkProposal(p.host, cmd)
	return p.await(ctx, func(done func(error)) { p.w.propose(p.host, cmd, done) })
}

// Campaign makes the node start an election without waiting for a timeout.
func (p raftPort) ReplaceLeader(context.Context, uint64) error {
	p.w.campaignSoon(p.host)
	return nil
}

// RequestCampaign asks another node to start an election.
func (p raftPort) RequestCampaign(_ context.Context, node fsm.Node) error {
	other := p.w.hostByID(node.ID)
	if other != nil && p.w.canCall(p.i, other.i) && other.isRunning() && p.w.useConnection(p.host, other) {
		other.raftState.askedToLead = true
		p.w.campaignSoon(other)
		return nil
	}
	return errNoAnswer
}

// RecordRenewal does nothing, because the simulated Raft never suppresses heartbeats.
func (p raftPort) RecordRenewal(fsm.InstanceID, election.RaftView, time.Duration) {}

// AddNonvoter adds node as a server that receives the log but does not vote.
func (p raftPort) AddNonvoter(ctx context.Context, node fsm.Node) error {
	return p.changeMembership(ctx, node, p.w.raft.AddNonvoter)
}

// AddVoter promotes node to a voter.
func (p raftPort) AddVoter(ctx context.Context, node fsm.Node, over election.VoterSet) error {
	return p.changeMembership(ctx, node, p.ifVotersUnchanged(over, p.w.raft.AddVoter))
}

// DemoteVoter turns a voter into a non-voter.
func (p raftPort) DemoteVoter(ctx context.Context, node fsm.Node, over election.VoterSet) error {
	return p.changeMembership(ctx, node, p.ifVotersUnchanged(over, p.w.raft.Demote))
}

// RemoveServer removes a server from the Raft configuration.
func (p raftPort) RemoveServer(ctx context.Context, id fsm.InstanceID, over election.VoterSet) error {
	return p.changeMembership(ctx, fsm.Node{ID: id}, p.ifVotersUnchanged(over, p.w.raft.Remove))
}

// A membershipChange makes the leader l add, promote or remove server s.
type membershipChange func(l, s int) (raftmodel.Position, error)

// ifVotersUnchanged wraps do so that it fails if the voter set is no longer the expected one, as
// raftnode does. Otherwise a delayed loop could make two voter changes at once.
func (p raftPort) ifVotersUnchanged(expected election.VoterSet, do membershipChange) membershipChange {
	return func(l, s int) (raftmodel.Position, error) {
		if last := p.raftState.voters.Last; last.Term != expected.Term || last.Index != expected.Index {
			return raftmodel.Position{}, errVotersChanged
		}
		return do(l, s)
	}
}
