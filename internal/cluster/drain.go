package cluster

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/fsm"
)

// maxParallelRenewals limits the proposals in flight for one repeated drain. Raft commits them in batches.
const maxParallelRenewals = 64

// proposeAsLeader commits a command, which may come from another node. If that is a repeated drain, it also makes
// placement retry the groups that the node has kept; see fsm.State.RenewDrain.
func (m *Member) proposeAsLeader(ctx context.Context, cmd fsm.Command) error {
	if err := m.raft.Propose(ctx, cmd); err != nil || cmd.Drain == nil {
		return err
	}
	var g errgroup.Group
	g.SetLimit(maxParallelRenewals)
	for _, a := range m.raft.State().RenewDrain(cmd.Drain.Node) {
		g.Go(func() error {
			err := m.raft.Propose(ctx, fsm.Command{Assign: &a, At: cmd.At})
			if err != nil && !errors.Is(err, fsm.ErrStale) { // stale if the group has moved meanwhile
				return fmt.Errorf("retry the move of group %s: %w", a.Group, err)
			}
			return nil
		})
	}
	return g.Wait()
}
