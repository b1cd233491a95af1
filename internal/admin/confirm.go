package admin

import (
	"context"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
)

// A command that commits a log entry proves by that alone that the node has a quorum. One that finds nothing
// to do has only this node's copy of the state, and must first confirm that the copy is current.

// The time limits for confirming the state. A node that knows that it has no quorum gives up sooner.
const (
	// changeConfirmTime outlasts an election, and leaves half of api.AdminTimeout for the change.
	changeConfirmTime = 5 * time.Second
	// readConfirmTime applies to the commands that continue with a warning.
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

// confirmForChange calls confirmState with the time limit for a configuration change or its dry run.
func (c Commands) confirmForChange(ctx context.Context, dryRun bool) error {
	if dryRun {
		return c.confirmState(ctx, readConfirmTime)
	}
	return c.confirmState(ctx, changeConfirmTime)
}

// confirmIf confirms the state if isSettledLocally reports that a command would be answered from it alone.
// Other commands do not wait, so that they also work on a node that cannot catch up, as after a disk failure.
func (c Commands) confirmIf(ctx context.Context, isSettledLocally func(*fsm.State) bool) error {
	st, err := c.Member.State()
	if err != nil || !isSettledLocally(st) {
		return nil // without a state, the command has an error of its own
	}
	return c.confirmState(ctx, changeConfirmTime)
}

// confirmIfAbsent confirms the state before a command says that the named node was removed, or is unknown.
func (c Commands) confirmIfAbsent(ctx context.Context, node string) error {
	return c.confirmIf(ctx, func(st *fsm.State) bool {
		_, isMember := st.NodeByName(node)
		return !isMember
	})
}

// Move assigns a group to the named node.
func (c Commands) Move(ctx context.Context, group, node string) (none nodestatus.MoveEffects, _ error) {
	err := c.confirmIf(ctx, func(st *fsm.State) bool {
		_, hasGroup := st.Document.Group(group)
		target, isMember := st.NodeByName(node)
		return !hasGroup || !isMember || st.Assignments[group].Owner == target.ID
	})
	if err != nil {
		return none, err
	}
	return c.Agent.Move(ctx, group, node)
}
