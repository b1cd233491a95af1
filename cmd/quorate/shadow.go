package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/daemon"
	"github.com/quorate/quorate/internal/daemon/logging"
	"github.com/quorate/quorate/internal/daemon/shadow"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/preflight"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

func newShadowCommand() *cobra.Command {
	file := defaultConfig
	var duration time.Duration
	c := &cobra.Command{
		Use:   "shadow",
		Short: "Run alongside keepalived without making changes, and compare decisions",
		Long: `Run a node in observation mode, alongside the failover software in use. It changes no address,
route or setting, runs no hooks and announces no VIPs. It does run health checks. The log
compares the owner that quorate would choose for each group with the actual owner, as seen from
this host's addresses and from VRRP adverts. A summary is written to standard output on exit.

Start it on every node with the file that "quorate run" will use. The shadow nodes form their
own cluster on the configured port, so "quorate run" cannot run at the same time. They decide as
if the current software were stopped everywhere. With election: vrrp, no packets are sent at
all.

The command exits on SIGINT, SIGTERM or SIGHUP, or after --for.`,
		Example: "  quorate shadow --config /etc/quorate/quorate.yaml\n  quorate shadow --for 10m --json > shadow.json",
		Args:    noArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return runShadow(cmd, file, duration) },
	}
	c.Flags().StringVar(&file, "config", file, "configuration file")
	c.Flags().Var(durationFlag(&duration, 0), "for", "exit after this time; 0 runs until stopped")
	addJSONFlag(c)
	return c
}

// runShadow runs a shadow node with the configuration in file, and then prints its report. A
// duration of zero means that it runs until it receives a signal.
func runShadow(cmd *cobra.Command, file string, duration time.Duration) error {
	if duration < 0 {
		return usageErrorf("--for %s: must not be negative; 0 runs until stopped", duration)
	}
	cfg, err := config.Load(file)
	if err != nil {
		return err
	}
	// List the host's interfaces without the VIPs, which the failover software currently in use
	// may have configured on them.
	links := func(fsm.Document) ([]config.Link, error) {
		hostLinks, err := preflight.Links(fsm.Document{})
		vips := cfg.Document.Addrs()
		return config.WithoutAddresses(hostLinks, func(a config.LinkAddress) bool {
			return slices.Contains(vips, a.Prefix.Addr())
		}), err
	}
	present, err := links(cfg.Document)
	if err == nil {
		err = preflight.ValidateForHost(cfg, present)
	}
	if err != nil {
		return err
	}
	surviveBrokenPipes()
	log := logging.NewLogger(cfg, termui.Raw(cmd.ErrOrStderr()))
	defer log.Close()
	fmt.Fprintf(cmd.ErrOrStderr(), "to query this node, run: quorate status --socket %s\n",
		daemon.ShadowConfig(cfg).Socket)
	ctx, cancel := context.WithCancel(cmd.Context())
	defer cancel()
	stop, cleanup := watchStopSignals(ctx, cancel, nil, log.Logger, duration,
		syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	defer cleanup()
	report, err := daemon.Shadow(ctx, daemon.Options{
		Config:  cfg,
		Version: version,
		Log:     log.Logger,
		Links:   links,
		Stop:    stop,
	})
	if err != nil {
		return err
	}
	if err := printResult(cmd, report, func(p *termui.Page) { renderShadowReport(p, report) }); err != nil {
		return err
	}
	return writeOutput(cmd.ErrOrStderr(), shadowNextStep(cfg.Election))
}

// shadowNextStep names the part of the migration guide that follows a shadow run. It does not
// repeat the commands, because they differ between the hosts and each needs its rollback.
func shadowNextStep(election config.Election) string {
	const prefix = "next, if quorate chose the owners that you want: "
	if election == config.ElectVRRP {
		return prefix + "follow docs/migrate.md#vrrp-only-mode\n"
	}
	return prefix + "continue with step 3 of docs/migrate-gradual.md\n"
}

// renderShadowReport renders the summary of `quorate shadow`, which shows what quorate would have
// done without letting it serve any VIP.
func renderShadowReport(p *termui.Page, r shadow.Report) {
	mode := "cluster " + r.Cluster
	if r.Election == nodestatus.ElectionVRRP {
		mode = "standalone VRRP router"
	}
	p.Line("shadow of %s, %s: from %s for %s", r.Node, mode, r.From.Format(time.DateTime),
		formatElapsed(r.From, r.Until))
	if len(r.Groups) == 0 {
		p.WriteString("no groups were compared\n")
		return
	}
	rows := termui.NewTable("GROUP", "AGREED", "DIFFERED", "NO OWNER SEEN", "NOW", "ACTUAL", "QUORATE")
	for _, g := range r.Groups {
		rows.Add(g.Group, formatMillis(g.AgreedMS), formatMillis(g.DifferedMS), formatMillis(g.NobodyMS), g.Verdict,
			cmp.Or(g.ActualOwner, "none"), shadowOwnerName(r, g.PredictedOwner))
	}
	p.AddTable(rows)
	for _, g := range r.Groups {
		p.WriteString("\n" + p.Render(termui.Strong, g.Group) + "  " + p.Wrap(humanize.Join(g.Addresses), "  ") + "\n")
		for _, line := range shadowTimeline(r, g) {
			p.HangingLine("      ", "  %s", line)
		}
	}
}

// shadowTimeline returns the lines that describe a group's events during the shadow run, in
// chronological order.
func shadowTimeline(r shadow.Report, g shadow.GroupReport) []string {
	type line struct {
		at   time.Time
		text string
	}
	var all []line
	add := func(at time.Time, format string, args ...any) {
		all = append(all, line{at, at.Format(time.TimeOnly) + "  " + fmt.Sprintf(format, args...)})
	}
	for _, c := range g.Changes {
		add(c.At, "actual: %s -> %s; quorate: %s",
			cmp.Or(c.From, "nobody"), cmp.Or(c.To, "nobody"), shadowOwnerName(r, c.PredictedOwner))
	}
	for _, d := range g.Decisions {
		add(d.At, "quorate: %s -> %s%s",
			shadowOwnerName(r, d.From), shadowOwnerName(r, d.To), humanize.Parenthesize(d.Reason))
	}
	for _, t := range g.Overlaps {
		add(t.At, "TWO HOSTS for %s: %s", formatElapsed(t.At, t.Until), strings.Join(t.Hosts, " and "))
	}
	for _, d := range g.Differences {
		add(d.At, "differed for %s: actual: %s, quorate: %s",
			formatElapsed(d.At, d.Until), cmp.Or(d.ActualOwner, "nobody"), shadowOwnerName(r, d.PredictedOwner))
	}
	slices.SortStableFunc(all, func(a, b line) int { return a.at.Compare(b.at) })
	out := slicesx.Map(all, func(l line) string { return l.text })
	if g.Omitted > 0 {
		out = append(out, fmt.Sprintf("and %s omitted", humanize.Count(g.Omitted, "more event")))
	}
	if len(g.Routers) > 0 {
		top := g.Routers[0]
		out = append(out, fmt.Sprintf("priorities: quorate would advertise %d; the highest received is %d (%s)",
			g.Priority, top.Priority, cmp.Or(top.Node, top.Address)))
	}
	return out
}

// shadowOwnerName returns the display name of the owner that quorate would have chosen. An empty
// node means that there is no owner or, under the setting `election: vrrp`, that another router is
// the owner.
func shadowOwnerName(r shadow.Report, node string) string {
	if node == "" && r.Election == nodestatus.ElectionVRRP {
		return "another router"
	}
	return cmp.Or(node, "nobody")
}

func formatElapsed(from, until time.Time) string {
	return until.Sub(from).Round(100 * time.Millisecond).String()
}

func formatMillis(ms float64) string {
	return humanize.FromMillis(ms).Round(100 * time.Millisecond).String()
}
