package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/cli/render"
	"github.com/quorate/quorate/internal/cli/timing"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
)

// timingTopic is the one argument of `quorate explain` that is not a group name.
const timingTopic = "timing"

func newExplainCommand() *cobra.Command {
	return bindDaemonCommand(&cobra.Command{
		Use:   "explain GROUP|timing",
		Short: "Explain the placement of a VIP group, or the cluster's timeouts",
		Long: `Explain why a VIP group is on its current node, which nodes are eligible for it, what would make
it move, and what happens if its owner fails or is stopped.

"quorate explain timing" lists the cluster's timeouts and how they are derived, the worst-case
failover time, why two nodes cannot hold a VIP at the same time, and the effect of other lease
durations. A group named timing cannot be explained.`,
		Example:           "  quorate explain web\n  quorate explain timing",
		Args:              exactArgs(1, "a group, or timing"),
		ValidArgsFunction: completeArgs(completeExplainTopics),
	}, daemonCommand[any]{request: requestExplanation, render: func(p *termui.Page, answer any) {
		switch a := answer.(type) {
		case *timing.Report:
			render.WriteTiming(p, a)
		case fsm.Explanation:
			renderExplanation(p, a)
		}
	}})
}

func requestExplanation(ctx context.Context, client *api.Client, args []string) (any, error) {
	if args[0] != timingTopic {
		return client.Explain(ctx, args[0])
	}
	st, err := client.Status(ctx)
	if err != nil {
		return nil, err
	}
	if st.Election == nodestatus.ElectionVRRP {
		return nil, errors.New("election: vrrp does not use leases; run quorate vrrp to see the advert intervals")
	}
	state, err := client.State(ctx)
	if err != nil {
		return nil, err
	}
	return timing.NewReport(st, state.Document), nil
}

func renderExplanation(p *termui.Page, e fsm.Explanation) {
	head := e.Group + " is on " + cmp.Or(e.Owner, "no node")
	if e.Epoch != 0 {
		head += fmt.Sprintf(" since epoch %d (%s)", e.Epoch, e.Reason)
	}
	p.StyledLine(termui.Strong, "%s; placement: %s", head, e.Placement)
	if e.Cause != "" {
		p.Line("cause: %s", e.Cause)
	}
	if len(e.Together) > 0 {
		p.Line("moves together with %s", humanize.Join(e.Together))
	}
	rows := termui.NewTable("NODE", "SCORE", "ELIGIBLE", "REASON")
	for _, c := range e.Candidates {
		rows.Add(c.Name, c.Score, termui.YesNo(c.Fit), strings.Join(c.Why, "; "))
	}
	p.WriteString("\n")
	p.AddTable(rows)
	if len(e.Next) > 0 {
		p.Heading("what happens next")
	}
	for _, n := range e.Next {
		p.Line("- %s", n)
	}
}
