package admin

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
)

// Snapshot returns this node's copy of the replicated state, without waiting for other nodes.
func (c Commands) Snapshot(context.Context) (none api.Snapshot, err error) {
	st, err := c.Member.State()
	if err != nil {
		return none, err
	}
	return api.TakeSnapshot(st, c.Config.Node, time.Now())
}

// ConfirmedSnapshot is like Snapshot, but first catches up with the cluster. If that fails, it returns
// the node's copy with a warning, because a recovery needs that copy.
func (c Commands) ConfirmedSnapshot(ctx context.Context) (api.Snapshot, error) {
	unconfirmed := c.confirmState(ctx, readConfirmTime)
	s, err := c.Snapshot(ctx)
	if unconfirmed != nil {
		s.Unconfirmed = unconfirmed.Error()
	}
	return s, err
}

// sanitizeSnapshotDocument renders a snapshot's main configuration (without its named parts) as a
// configuration file, parses that file, and returns the result. A user who is allowed to restore a
// snapshot could also have edited it, so a snapshot must not be able to express more than a
// configuration file can. MaxHold does not come from the file and is left unchanged.
func sanitizeSnapshotDocument(doc fsm.Document) (fsm.Document, error) {
	out, err := config.ParseDocument("the snapshot's configuration", config.RenderDocument(doc.OnlyPart("")))
	if err != nil {
		return fsm.Document{}, fmt.Errorf("the snapshot was not restored, because its configuration is invalid:\n%w",
			err)
	}
	return out, nil
}

// Restore restores the cluster configuration and the drain flags from a snapshot. See api.Snapshot
// for the state that is not restored.
func (c Commands) Restore(ctx context.Context, s api.Snapshot, user string) (out api.Restored, err error) {
	saved, err := s.DecodeState()
	if err != nil {
		return out, err
	}
	current, err := c.Member.State()
	if err != nil {
		return out, err
	}
	if saved.Cluster != current.Cluster {
		return out, fmt.Errorf("the snapshot is from cluster %q (ID %s), but this is cluster %q (ID %s). To copy "+
			"its groups, run quorate snapshot print FILE > vips.yaml, review the file, and run quorate apply vips.yaml",
			saved.Name, saved.Cluster.Short(), current.Name, current.Cluster.Short())
	}
	doc, err := sanitizeSnapshotDocument(saved.Document)
	if err != nil {
		return out, err
	}
	if err := c.confirmState(ctx, changeConfirmTime); err != nil {
		return out, err
	}
	current = c.Member.Raft().State()
	by := fmt.Sprintf("%s (snapshot of revision %d)", c.formatRequester(user), s.Revision)
	change := configChange{doc: doc, skipsTrial: true, user: user, by: by, locate: withoutPosition}
	if out.Applied, err = c.applyChange(ctx, change); err != nil {
		return out, err
	}
	for _, node := range fsm.SortedByName(current.Nodes) {
		drained := saved.Drained[node.ID]
		if _, known := saved.Nodes[node.ID]; !known || drained == current.Drained[node.ID] {
			continue
		}
		if err := c.Agent.Drain(ctx, node.Name, drained, by); err != nil {
			return out, fmt.Errorf("the configuration was restored, but the drain state of %s was not; run restore again: %w",
				node.Name, err)
		}
		if drained {
			out.Drained = append(out.Drained, node.Name)
		} else {
			out.Undrained = append(out.Undrained, node.Name)
		}
	}
	for id := range saved.Drained {
		if _, known := current.Nodes[id]; !known {
			out.Missing = append(out.Missing, saved.Nodes[id].Name)
		}
	}
	slices.Sort(out.Missing)
	return out, nil
}
