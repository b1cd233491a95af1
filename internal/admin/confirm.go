package admin

import (
	"context"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/nodestatus"
)

// A command that commits a log entry proves by that alone that the node has a quorum. One that finds nothing
// to do has only this node's copy of the state, and must first confirm that the copy is current.

// The time limits for confirming the state. A node that knows that it has no quorum gives up sooner.
const (
	// changeConfirmTime outlasts an election, and leaves half of api.AdminTimeout for the change.
	changeConfirmTime = api.AdminTimeout / 2
	moveConfirmTime   = api.MoveTimeout / 2
	// readConfirmTime applies to the commands that continue with a warning, and to a lookup.
	readConfirmTime = 2 * time.Second
)

// confirmState waits for up to limit until this node's state is known to be current. See
// cluster.Member.ConfirmState. After an error, API clients may retry.
func (c Commands) confirmState(ctx context.Context, limit time.Duration) error {
	if _, err := c.Member.State(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := c.Member.ConfirmState(ctx); err != nil {
		return unavailableError("%v", err)
	}
	return nil
}

// submitConfirmed calls submit, which applies a change or does its dry run, and confirms the state if the result
// depends on this node's copy alone. A real change does not wait for that, because its health checks need the time.
func (c Commands) submitConfirmed(ctx context.Context, dryRun bool, submit func() (api.Applied, error)) (api.Applied, error) {
	if dryRun {
		unconfirmed := c.confirmState(ctx, readConfirmTime)
		out, err := submit()
		if unconfirmed != nil {
			out.Unconfirmed = unconfirmed.Error()
		}
		return out, err
	}
	out, err := submit()
	if err != nil || out.Diff != "" {
		return out, err
	}
	if err := c.confirmState(ctx, changeConfirmTime); err != nil {
		return api.Applied{}, err
	}
	if c.Document().Revision != out.Revision { // this node has caught up meanwhile
		return submit()
	}
	return out, nil
}

// confirmIf confirms the state if isSettledLocally reports that a command would be answered from it alone.
// Other commands do not wait, so that they also work on a node that cannot catch up, as after a disk failure.
func (c Commands) confirmIf(ctx context.Context, limit time.Duration, isSettledLocally func(*fsm.State) bool) error {
	st, err := c.Member.State()
	if err != nil || !isSettledLocally(st) {
		return nil // without a state, the command has an error of its own
	}
	return c.confirmState(ctx, limit)
}

// confirmIfAbsent confirms the state before a command says that the named node was removed, or is unknown.
func (c Commands) confirmIfAbsent(ctx context.Context, node string) error {
	return c.confirmIf(ctx, changeConfirmTime, func(st *fsm.State) bool {
		_, isMember := st.NodeByName(node)
		return !isMember
	})
}

// Move assigns a group to the named node.
func (c Commands) Move(ctx context.Context, group, node string) (none nodestatus.MoveEffects, _ error) {
	err := c.confirmIf(ctx, moveConfirmTime, func(st *fsm.State) bool {
		_, hasGroup := st.Document.Group(group)
		target, isMember := st.NodeByName(node)
		return !hasGroup || !isMember || st.Assignments[group].Owner == target.ID
	})
	if err != nil {
		return none, err
	}
	return c.Agent.Move(ctx, group, node)
}
