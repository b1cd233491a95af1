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
	"github.com/quorate/quorate/internal/cli/render"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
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
		Short: "Run a failover drill and measure the outage",
		Long: `Inject a real fault, after confirmation, and measure the outage. --move moves a group to another
node. --kill kills the daemon on the group's owner with SIGKILL. Other nodes probe the group's
first VIP every 5 ms with ARP or neighbour solicitations. Unless --force is given, the drill is
refused if the cluster could not recover from it.

With two hosts, the standby measures from the owner's last reply until it serves the VIP itself.
It cannot see whether clients reach it, so test that from a client.

--kill requires root and must be run on a node other than the owner. The killed daemon must be
restarted by its service manager or by you.

"outage" is how long the probes got no reply. The time "without an owner" in the history line is
the cluster's own upper bound, counted from the old owner's last lease renewal. After --kill it is
usually longer, because the old host keeps replying until its lease expires.

The exit code is 1 if the drill was not run, the outage exceeded the worst-case failover time
(see "quorate explain timing"), two hosts answered, or no node took over. The time spent waiting
for a before_active hook does not count, but the hook must succeed before probing ends.`,
		Example: "  quorate try --move web\n  quorate try --move web --to n2 --yes\n" +
			"  quorate try --kill database --yes --json | jq .outage_ms",
		Args: noArgs,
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
	f.StringVar(&opts.to, "to", "", "node to move the group to (default the next candidate)")
	f.Var(durationFlag(&opts.duration, api.DefaultTryDuration), "for",
		"maximum probing time, "+api.MinTryDuration.String()+" to "+api.MaxTryDuration.String()+
			"; probing stops once a new owner has replied steadily for 1s")
	f.BoolVar(&opts.yes, "yes", false, "do not ask for confirmation")
	f.BoolVar(&opts.force, "force", false, "skip the safety checks")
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
		return req, usageErrorf("try requires exactly one of --move GROUP and --kill GROUP")
	case o.kill != "":
		req.Group = o.kill
		req.Kill = true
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
		return api.TryReport{}, errors.New("nothing was done: cannot ask for confirmation without a terminal; use --yes")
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
	// Run exactly the plan that was confirmed.
	req.DryRun = false
	req.ExpectedEpoch = plan.Epoch
	if !req.Kill {
		req.To = plan.Next
	}
	return client.Try(ctx, req)
}

// confirm prompts the user to continue, and returns an error for any answer other than "yes".
func confirm(cmd *cobra.Command) error {
	if err := writeOutput(cmd.ErrOrStderr(), "\nType yes to continue: "); err != nil {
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
		page.StyledLine(termui.Strong,
			"REAL FAULT: the daemon on %s will be killed (SIGKILL), and %s should take over %s.",
			p.Owner, cmp.Or(strings.Join(p.Successors, " or "), p.Next, "none"), p.Group)
		page.Line("The cluster has one node fewer until the service manager or you restart the daemon.")
	} else {
		page.StyledLine(termui.Strong, "REAL FAULT: %s will move from %s to %s.",
			p.Group, p.Owner, cmp.Or(p.Next, "none"))
	}
	if len(p.Groups) > 1 {
		others := slicesx.Difference(p.Groups, []string{p.Group})
		page.Line("These groups will also move: %s.", humanize.Join(others))
	}
	page.Line("The VIPs will be down for up to %s (the configured worst case), and open connections may break.",
		humanize.PreciseDuration(p.WorstFailoverMS))
	if p.BeforeActive {
		page.Line("%s has a before_active hook, so it will also be down while its service stops and starts.", p.Group)
	}
	if p.Probes != nil {
		page.Line("%s will be probed every 5 ms for up to %s by %s.", p.Address,
			time.Duration(p.DurationMS)*time.Millisecond, cmp.Or(humanize.Join(p.Probes), "none"))
	}
	if p.SelfMeasured {
		page.Line("No third node can probe the VIP, so %s will measure its own takeover.", p.Next)
	}
	for _, a := range p.Objections {
		page.StyledLine(termui.Bad, "FORCED despite: %s", a)
	}
}

// renderDrillReport renders the measurements and the outcome of a drill.
func renderDrillReport(p *termui.Page, r api.TryReport) {
	if r.Probe != "" {
		p.StyledLine(termui.Strong, "outage: %s, measured by %s; the configured worst case is %s",
			humanize.PreciseDuration(r.OutageMS), r.Probe, humanize.PreciseDuration(r.WorstFailoverMS))
		p.Line("probes: %d sent to %s, at most %s apart; %d answered", r.Requests, r.Address,
			humanize.PreciseDuration(r.ResolutionMS), r.Answered)
		p.Line("two owners: %s", humanize.PreciseDuration(r.TwoOwnersMS))
	}
	if e := r.Event; e != nil {
		p.Line("history: %s → %s (%s): %s", cmp.Or(e.From, "nobody"), cmp.Or(e.To, "nobody"), e.Reason,
			render.DescribeOutage(*e))
	}
	if len(r.Hosts) > 0 {
		rows := termui.NewTable("RESPONDER", "MAC", "REPLIES", "FIRST", "LAST")
		for _, h := range r.Hosts {
			rows.Add(cmp.Or(h.Node, "none"), h.MAC, h.Replies, humanize.PreciseDuration(h.FirstMS),
				humanize.PreciseDuration(h.LastMS))
		}
		p.AddTable(rows)
	}
	if r.OwnerRecovered {
		p.Line("%s is still on %s: its daemon restarted before another node took over", r.Group, r.NewOwner)
	} else {
		p.Line("%s is now on %s", r.Group, cmp.Or(r.NewOwner, "none"))
	}
	for _, n := range r.Notes {
		p.Line("note: %s", n)
	}
	for _, f := range r.Failures {
		p.StyledLine(termui.Bad, "FAILED: %s", f)
	}
	switch {
	case r.Passed && r.SelfMeasured:
		p.StyledLine(termui.Good, "passed: %s took over within the configured worst case, and saw no second owner", r.Probe)
	case r.Passed:
		p.StyledLine(termui.Good,
			"passed: the outage was within the configured worst case, and there were never two owners")
	}
}
