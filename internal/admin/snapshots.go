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

// Snapshot returns the replicated state.
func (n Orders) Snapshot(context.Context) (none api.Snapshot, err error) {
	st, err := n.Member.State()
	if err != nil {
		return none, err
	}
	return api.TakeSnapshot(st, n.Config.Node, time.Now())
}

// restorable returns what a snapshot's document has outside of all parts, as the configuration file would have it. A person who may
// restore may also have written the snapshot. So a snapshot may not say anything that a file may not. The bound on leases does not
// come from the file, and stays as it is.
func restorable(doc fsm.Document) (fsm.Document, error) {
	out, err := config.ParseDocument("the snapshot's document", config.RenderDocument(doc.Only("")))
	if err != nil {
		return fsm.Document{}, fmt.Errorf("the snapshot is not restored, because no configuration file could say what it says:\n%w", err)
	}
	return out, nil
}

// Restore puts back the document, and which nodes are drained. See api.Snapshot for what it does not restore.
func (n Orders) Restore(ctx context.Context, s api.Snapshot, user string) (out api.Restored, err error) {
	was, err := s.Open()
	if err != nil {
		return out, err
	}
	now, err := n.Member.State()
	if err != nil {
		return out, err
	}
	if was.Cluster != now.Cluster {
		return out, fmt.Errorf("the snapshot is of cluster %q, formed as %s, and this is %q, formed as %s: another cluster's is not restored; "+
			"to have its groups here: quorate snapshot print FILE > vips.yaml, look at it, quorate apply vips.yaml", was.Name, was.Cluster.Short(), now.Name, now.Cluster.Short())
	}
	doc, err := restorable(was.Document)
	if err != nil {
		return out, err
	}
	by := fmt.Sprintf("%s (snapshot of revision %d)", n.by(user), s.Revision)
	if out.Applied, err = n.replace(ctx, replacement{doc: doc, user: user, by: by, placed: asIs}); err != nil {
		return out, err
	}
	for _, node := range fsm.ByName(now.Nodes) {
		drained := was.Drained[node.ID]
		if _, known := was.Nodes[node.ID]; !known || drained == now.Drained[node.ID] {
			continue
		}
		if err := n.Agent.Drain(ctx, node.Name, drained, by); err != nil {
			return out, fmt.Errorf("the document is restored, and whether %s is drained is not; restore again: %w", node.Name, err)
		}
		if drained {
			out.Drained = append(out.Drained, node.Name)
		} else {
			out.Undrained = append(out.Undrained, node.Name)
		}
	}
	for id := range was.Drained {
		if _, known := now.Nodes[id]; !known {
			out.Gone = append(out.Gone, was.Nodes[id].Name)
		}
	}
	slices.Sort(out.Gone)
	return out, nil
}
