package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/cli/eventtext"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/termui"
)

// drillOptions holds the flags of `quorate try`, which runs a failover drill.
type drillOptions struct {
	move, kill, to string
	yes, force     bool
	duration       time.Duration
}

func newTryCommand() *cobra.Command {
	var opts drillOptions
	c := &cobra.Command{
		Use:   "try --move GROUP|--kill GROUP",
		Short: "Make a fault on purpose, and measure what it does",
		Long: "Make a fault for real, after asking, and measure how long nobody answers: --move hands a group to another node,\n" +
			"--kill has the daemon of its owner kill itself, as kill -9 does. Other nodes ask for the group's first address\n" +
			"each 5 ms, by ARP or neighbour solicitation, and say what they saw. What the fault would break for longer than\n" +
			"it lasts is refused, with the reason, unless --force.\n\n" +
			"--kill is for root, and not for the node that the group is on: its daemon could not report. The daemon is\n" +
			"started again by its service manager, or by you.\n\n" +
			"Exit code 1 when nothing was done, the address was unanswered for longer than the configuration allows for\n" +
			"(quorate explain timing), two hosts answered, or nobody took over.",
		Example: "  quorate try --move web\n  quorate try --move web --to n2 --yes\n  quorate try --kill database --yes --json | jq .outage_ms",
		Args:    noArgs,
	}
	bindDaemonCommand(c, daemonCommand[api.TryReport]{
		request: func(ctx context.Context, client *api.Client, _ []string) (api.TryReport, error) {
			return opts.run(ctx, c, client)
		},
		render:  renderDrillReport,
		exitErr: func(r api.TryReport) error { return errReportedIf(!r.Passed) },
	})
	f := c.Flags()
	f.StringVar(&opts.move, "move", "", "move this group")
	f.StringVar(&opts.kill, "kill", "", "kill the daemon of this group's owner")
	f.StringVar(&opts.to, "to", "", "the node to move it to; default: the one that is next")
	f.Var(durationFlag(&opts.duration, api.DefaultTryDuration), "for", "how long to ask at most, "+api.MinTryDuration.String()+" to "+api.MaxTryDuration.String()+
		"; it ends when a new owner has answered steadily for 1s")
	f.BoolVar(&opts.yes, "yes", false, "do not ask whether to go on")
	f.BoolVar(&opts.force, "force", false, "do it whatever speaks against it")
	for name, names := range map[string]completer{"move": completeGroups, "kill": completeGroups, "to": completeNodes} {
		// Fails only for an undefined flag.
		_ = c.RegisterFlagCompletionFunc(name, completeArgs(names))
	}
	return c
}

func (o *drillOptions) buildRequest() (api.TryRequest, error) {
	req := api.TryRequest{Group: o.move, To: o.to, DurationMS: o.duration.Milliseconds(), Force: o.force}
	switch {
	case (o.move == "") == (o.kill == ""):
		return req, usageErrorf("try takes one of --move GROUP and --kill GROUP")
	case o.kill != "":
		req.Group, req.Kill = o.kill, true
	}
	if err := req.Validate(); err != nil {
		return req, usageError{err}
	}
	return req, nil
}

func (o *drillOptions) run(ctx context.Context, cmd *cobra.Command, client *api.Client) (api.TryReport, error) {
	req, err := o.buildRequest()
	if err != nil {
		return api.TryReport{}, err
	}
	if !o.yes && !termui.IsTerminal(cmd.InOrStdin()) {
		return api.TryReport{}, errors.New("nothing was done: there is no terminal to ask on whether to go on; with --yes it is not asked")
	}
	req.DryRun = true
	plan, err := client.Try(ctx, req)
	if err != nil {
		return plan, err
	}
	if err := warnVersionMismatch(cmd, client); err != nil {
		return plan, err
	}
	if err := printPage(cmd, cmd.ErrOrStderr(), func(p *termui.Page) { renderDrillPlan(p, plan.TryPlan) }); err != nil {
		return plan, err
	}
	if !o.yes {
		if err := confirm(cmd); err != nil {
			return plan, err
		}
	}
	req.DryRun, req.ExpectedEpoch = false, plan.Epoch // run exactly the plan that was confirmed
	if !req.Kill {
		req.To = plan.Next
	}
	return client.Try(ctx, req)
}

// confirm prompts the user to continue, and returns an error for any answer other than "yes".
func confirm(cmd *cobra.Command) error {
	if err := writeOutput(cmd.ErrOrStderr(), "\nType yes to go on: "); err != nil {
		return err
	}
	// EOF without an answer counts as no.
	line, _ := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
	if strings.TrimSpace(line) != "yes" {
		return errors.New("nothing was done")
	}
	return nil
}

// renderDrillPlan describes what the drill will do and what it may disrupt.
func renderDrillPlan(page *termui.Page, p api.TryPlan) {
	if p.Fault == "kill" {
		page.StyledLine(termui.Strong, "FOR REAL: the daemon of %s is killed (SIGKILL). %s is to take %s over.", p.Owner,
			cmp.Or(p.Next, "none"), p.Group)
		page.Line("Its service manager starts it again, or you have to: until then the cluster has one node less.")
	} else {
		page.StyledLine(termui.Strong, "FOR REAL: %s moves from %s to %s.", p.Group, p.Owner, cmp.Or(p.Next, "none"))
	}
	if len(p.Groups) > 1 {
		others := slicesx.Difference(p.Groups, []string{p.Group})
		page.Line("With it go %s.", humanize.Join(others))
	}
	page.Line("Nobody answers for up to %s (the configured worst case), and connections that are open may break.",
		humanize.PreciseDuration(p.WorstFailoverMS))
	if p.Probes != nil {
		page.Line("Asked for %s, each 5 ms for at most %s: by %s.", p.Address,
			time.Duration(p.DurationMS)*time.Millisecond, cmp.Or(humanize.Join(p.Probes), "none"))
	}
	for _, a := range p.Objections {
		page.StyledLine(termui.Bad, "FORCED, although %s", a)
	}
}

// renderDrillReport renders the measurements and the outcome of a drill.
func renderDrillReport(p *termui.Page, r api.TryReport) {
	if r.Probe != "" {
		p.StyledLine(termui.Strong, "outage: %s, as %s saw it; the configuration allows for %s", humanize.PreciseDuration(r.OutageMS),
			r.Probe, humanize.PreciseDuration(r.WorstFailoverMS))
		p.Line("asked: %d times for %s, at least once in %s; answered: %d", r.Requests, r.Address,
			humanize.PreciseDuration(r.ResolutionMS), r.Answered)
		p.Line("two owners: %s", humanize.PreciseDuration(r.TwoOwnersMS))
	}
	if e := r.Event; e != nil {
		p.Line("history: %s → %s (%s): %s", cmp.Or(e.From, "nobody"), cmp.Or(e.To, "nobody"), e.Reason,
			eventtext.DescribeOutage(*e))
	}
	if len(r.Hosts) > 0 {
		rows := termui.NewTable("WHO ANSWERED", "MAC", "ANSWERS", "FIRST", "LAST")
		for _, h := range r.Hosts {
			rows.Add(cmp.Or(h.Node, "none"), h.MAC, h.Replies, humanize.PreciseDuration(h.FirstMS), humanize.PreciseDuration(h.LastMS))
		}
		p.AddTable(rows)
	}
	if r.OwnerRecovered {
		p.Line("%s is on %s still: its daemon was back before another node had taken over", r.Group, r.NewOwner)
	} else {
		p.Line("%s is on %s now", r.Group, cmp.Or(r.NewOwner, "none"))
	}
	for _, n := range r.Notes {
		p.Line("note: %s", n)
	}
	for _, f := range r.Failures {
		p.StyledLine(termui.Bad, "FAILED: %s", f)
	}
	if r.Passed {
		p.StyledLine(termui.Good, "passed: no longer than the configuration allows for, and never two owners")
	}
}
