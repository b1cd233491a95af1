package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/placement"
	"github.com/quorate/quorate/internal/util/syncx"
)

// errMoveUnsupported is returned for a manual move with election: vrrp.
var errMoveUnsupported = errors.New("groups cannot be moved with election: vrrp, where each router decides by its " +
	"own priority. Run `quorate release` on the current owner to hand the group over (vrrp.priority and " +
	"preempt determine the next owner), or use election: raft")

// Move makes a node the owner of a group and returns once the assignment is committed. The node
// starts serving the group only after the previous owner has released it; use Status to follow the
// progress.
//
// A move makes the node forget that it has lost its own address. A replica cannot get the group, so it forgets
// the loss when it refuses a move to itself.
func (a *Agent) Move(ctx context.Context, group, node string) (none nodestatus.MoveEffects, _ error) {
	if a.cluster == nil {
		return none, errMoveUnsupported
	}
	var effects atomic.Pointer[nodestatus.MoveEffects] // the loop may still run the validation after ctx has ended
	err := a.runCommand(ctx, func() (fsm.Command, error) {
		cmd, err := a.cluster.Controller.Move(group, node)
		if err == nil {
			effects.Store(new(a.cluster.Controller.EffectsOf(*cmd.Assign)))
		}
		return cmd, err
	})
	switch {
	case errors.Is(err, core.ErrReplicaLostAddress):
		return none, a.forgetLossOfReplica(ctx, group, node, err)
	case err != nil:
		return none, err
	}
	return *effects.Load(), nil
}

// forgetLossOfReplica ends the replica's loss if it is this node, and adds the outcome to the refusal of the move.
func (a *Agent) forgetLossOfReplica(ctx context.Context, group, replica string, refusal error) error {
	if replica != a.cfg.Core.Self.Name {
		return fmt.Errorf("%w; if it needs none, run this command on %s", refusal, replica)
	}
	_, err := query(ctx, a, func() struct{} {
		a.cluster.ForgetAddressLosses(group)
		a.step(a.eventTime(), core.TimerFired{})
		return struct{}{}
	})
	return cmp.Or(err, fmt.Errorf("%w, and this command has cleared the warning about that", refusal))
}

// Drain prevents a node from owning groups, or allows it again if drained is false. It returns once
// the change is committed. The node's groups move as soon as other nodes can take them; use Status
// to follow the progress.
func (a *Agent) Drain(ctx context.Context, node string, drained bool, by string) error {
	return a.runCommand(ctx, func() (fsm.Command, error) { return a.cluster.Controller.Drain(node, drained, by) })
}

// SetVotePriority sets a member's vote priority, and returns once the change is committed.
func (a *Agent) SetVotePriority(ctx context.Context, node string, p fsm.VotePriority) error {
	return a.runCommand(ctx, func() (fsm.Command, error) { return a.cluster.Controller.SetVotePriority(node, p) })
}

// Remove permanently removes a node from the cluster and returns once the removal is committed. The
// node loses its vote a little later, after all leases that began earlier have expired.
func (a *Agent) Remove(ctx context.Context, r core.Removal) error {
	return a.runCommand(ctx, func() (fsm.Command, error) { return a.cluster.Controller.Remove(r) })
}

// RerunHooks calls groups.Groups.RerunHooks. It also returns the status at the moment when the request
// has taken effect, which names a repeated hook even if that finishes at once.
func (a *Agent) RerunHooks(ctx context.Context, group string) (_ nodestatus.Status, startHook core.Hook, _ error) {
	type outcome struct {
		status    nodestatus.Status
		startHook core.Hook
		refusal   error
	}
	got, err := query(ctx, a, func() outcome {
		startHook, refusal := a.core.RerunHooks(group)
		a.step(a.eventTime(), core.TimerFired{})
		return outcome{a.core.Status(a.cfg.Now()), startHook, refusal}
	})
	return got.status, got.startHook, cmp.Or(err, got.refusal)
}

// PlanApply validates a cluster configuration against this node's view of the cluster. It returns
// the command to pass to Commit once all nodes accept the change. See leader.Controller.Apply.
func (a *Agent) PlanApply(ctx context.Context, doc fsm.Document, baseRevision uint64, by string) (fsm.Command, error) {
	return validateWhenReady(ctx, a, func() (fsm.Command, error) {
		return a.cluster.Controller.Apply(doc, baseRevision, by)
	})
}

// Commit timestamps cmd, proposes it to Raft and waits until it is committed.
func (a *Agent) Commit(ctx context.Context, cmd fsm.Command) error {
	cmd.At = a.cfg.Executor.WallTime()
	return a.cfg.Raft.Propose(ctx, cmd)
}

// Explain reports why a group is placed on its current owner. See placement.Explain for detailed.
func (a *Agent) Explain(ctx context.Context, group string, detailed ...string) (fsm.Explanation, error) {
	in, err := queryCluster(ctx, a, func() (*placement.Inputs, error) { return a.cluster.Controller.Observe(), nil })
	if err != nil {
		return fsm.Explanation{}, err
	}
	return placement.Explain(in, group, detailed...)
}

// runCommand runs validate in the event loop and commits the resulting command.
func (a *Agent) runCommand(ctx context.Context, validate func() (fsm.Command, error)) error {
	cmd, err := validateWhenReady(ctx, a, validate)
	if err != nil {
		return err
	}
	return a.Commit(ctx, cmd)
}

// errUndecided is returned instead of a validation's result if this node did not yet know enough
// about the cluster for that result to be reliable.
var errUndecided = errors.New("this node has not synchronized with the cluster yet")

// validationsPerRenewal is how often per renewal interval an undecided command is validated again,
// so that it proceeds soon after the awaited renewal has arrived.
const validationsPerRenewal = 16

// validateWhenReady runs validate in the event loop, retrying until this node has enough
// information for the result to be reliable. See leader.Controller.CanDecide.
func validateWhenReady(ctx context.Context, a *Agent, validate func() (fsm.Command, error)) (fsm.Command, error) {
	issuedAt := a.cfg.Now()
	for {
		cmd, err := queryCluster(ctx, a, func() (fsm.Command, error) {
			cmd, err := validate()
			if !a.cluster.Controller.CanDecide(issuedAt, err) {
				err = errUndecided
			}
			return cmd, err
		})
		if !errors.Is(err, errUndecided) {
			return cmd, err
		}
		if !syncx.Sleep(ctx, a.cfg.Core.RenewInterval/validationsPerRenewal) {
			return fsm.Command{}, ctx.Err()
		}
	}
}

// queryCluster runs f in the event loop, for queries that require a cluster. It returns the error
// of f, or the reason why f could not run.
func queryCluster[T any](ctx context.Context, a *Agent, f func() (T, error)) (zero T, _ error) {
	if a.cluster == nil {
		return zero, core.ErrNoCluster
	}
	type outcome struct {
		out T
		err error
	}
	got, err := query(ctx, a, func() outcome {
		// Advance the core's clock, so that f sees the current time and not that of the last event.
		a.step(a.eventTime(), core.TimerFired{})
		out, err := f()
		return outcome{out, err}
	})
	return got.out, cmp.Or(err, got.err)
}
