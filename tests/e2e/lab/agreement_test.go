package lab

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/eventually"
)

// reachableStatuses returns the status of each node that has a quorum and is reachable from another
// such node. suspect is asked last, and only if another node reaches it, because it may be frozen.
func (c *Cluster) reachableStatuses(ctx context.Context, suspect *Node) (all []nodestatus.Status) {
	add := func(n *Node) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		var s nodestatus.Status
		if GetJSON(ctx, n.Socket, "/v1/status", &s) == nil && s.Quorum {
			all = append(all, s)
		}
	}
	for _, n := range c.Nodes {
		if n != suspect {
			add(n)
		}
	}
	isSuspectAlive := func(m nodestatus.MemberStatus) bool { return m.Name == suspect.Name && m.Alive }
	if slices.ContainsFunc(all,
		func(s nodestatus.Status) bool { return slices.ContainsFunc(s.Members, isSuspectAlive) }) {
		add(suspect)
	}
	return all
}

// awaitSameVerdict waits until all reachable nodes give the same verdict while the fault lasts.
func awaitSameVerdict(ctx context.Context, inj *Injection) error {
	for deadline := Now().Add(eventually.Slack); ; {
		var headlines []string
		grades := map[diagnose.Grade]bool{}
		for _, s := range inj.Cluster.reachableStatuses(ctx, inj.Node) {
			summary := diagnose.Summarize(s, diagnose.Findings(s))
			grades[summary.Grade] = true
			headlines = append(headlines, fmt.Sprintf("%s: %s: %s", s.Node, summary.Grade, summary.Message))
		}
		if len(grades) <= 1 {
			return nil
		}
		if Now() > deadline {
			return fmt.Errorf("the nodes give different verdicts:\n%s", strings.Join(headlines, "\n"))
		}
		if err := Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}
