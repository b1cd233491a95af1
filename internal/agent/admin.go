package agent

import (
	"cmp"
	"context"
	"errors"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/syncx"
)

// errNoMoves is the answer to a move by hand with election: vrrp.
var errMoveUnsupported = errors.New("election: vrrp has no moves: each router decides for itself by its priority; `quorate release` on the node " +
	"that holds the group has another take it, and the file's vrrp.priority and preempt say which one; with election: raft groups can be moved")

// Move makes a node the owner of a group and returns when that is committed. The
// node opens the group when the old owner has let go: see Status.
func (a *Agent) Move(ctx context.Context, group, node string) error {
	if a.cluster == nil {
		return errMoveUnsupported
	}
	return a.runCommand(ctx, func() (fsm.Command, error) { return a.cluster.Move(group, node) })
}

// Drain keeps a node from owning groups, or allows it again if yes is false. It returns when that is committed. The
// node's groups move as soon as others can take them: see Status.
func (a *Agent) Drain(ctx context.Context, node string, drained bool, by string) error {
	return a.runCommand(ctx, func() (fsm.Command, error) { return a.cluster.Drain(node, drained, by) })
}

// Remove removes a node from the cluster for good, and returns when that is committed. The node loses its vote a little
// later, when all leases have run out that began before.
func (a *Agent) Remove(ctx context.Context, r core.Removal) error {
	return a.runCommand(ctx, func() (fsm.Command, error) { return a.cluster.Remove(r) })
}

// PlanApply checks a document against the cluster as this node knows it. It returns the command that Commit takes when
// everyone agrees. See lead.Duties.Apply.
func (a *Agent) PlanApply(ctx context.Context, doc fsm.Document, baseRevision uint64, by string) (fsm.Command, error) {
	return validateWhenReady(ctx, a, func() (fsm.Command, error) { return a.cluster.Apply(doc, baseRevision, by) })
}

// Commit returns when the command is committed.
func (a *Agent) Commit(ctx context.Context, cmd fsm.Command) error {
	cmd.At = a.cfg.Executor.WallTime()
	return a.cfg.Raft.Propose(ctx, cmd)
}

// Explain says why a group is where it is.
func (a *Agent) Explain(ctx context.Context, group string) (fsm.Explanation, error) {
	return queryCluster(ctx, a, func() (fsm.Explanation, error) { return a.cluster.Explain(group) })
}

// order runs a check in the loop, and then has the resulting command committed.
func (a *Agent) runCommand(ctx context.Context, validate func() (fsm.Command, error)) error {
	cmd, err := validateWhenReady(ctx, a, validate)
	if err != nil {
		return err
	}
	return a.Commit(ctx, cmd)
}

// errUnsure stands in place of a judgement that came too early.
var errUndecided = errors.New("this node does not know enough yet")

// settled judges an order when this node knows enough for that: see lead.Duties.Sure.
func validateWhenReady(ctx context.Context, a *Agent, validate func() (fsm.Command, error)) (fsm.Command, error) {
	issuedAt := a.cfg.Now()
	for {
		cmd, err := queryCluster(ctx, a, func() (fsm.Command, error) {
			cmd, err := validate()
			if !a.cluster.CanDecide(issuedAt, err) {
				err = errUndecided
			}
			return cmd, err
		})
		if !errors.Is(err, errUndecided) {
			return cmd, err
		}
		if !syncx.Sleep(ctx, a.cfg.Core.RenewInterval/16) {
			return fsm.Command{}, ctx.Err()
		}
	}
}

// judged runs f in the loop, for questions that only a cluster can answer. The error is that of f, or says why f could
// not run.
func queryCluster[T any](ctx context.Context, a *Agent, f func() (T, error)) (zero T, _ error) {
	if a.cluster == nil {
		return zero, core.ErrNoCluster
	}
	type outcome struct {
		out T
		err error
	}
	got, err := query(ctx, a, func() outcome {
		a.step(a.eventTime(), core.TimerFired{}) // otherwise it would be about the instant of the last event
		out, err := f()
		return outcome{out, err}
	})
	return got.out, cmp.Or(err, got.err)
}
