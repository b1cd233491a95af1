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
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/cli/preflight"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/daemon"
	"github.com/quorate/quorate/internal/daemon/logging"
	"github.com/quorate/quorate/internal/daemon/shadow"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/termui"
)

func newShadowCommand() *cobra.Command {
	file := defaultConfig
	var length time.Duration
	c := &cobra.Command{
		Use:   "shadow",
		Short: "Run beside keepalived without touching anything, and say what quorate would do",
		Long: "Run a whole node beside what runs now, without touching anything: no address, route or setting of this host is changed,\n" +
			"no hook is run, and nothing is sent for a VIP. The log says where quorate would have each group and who has it\n" +
			"really, by the addresses on this host and the adverts heard; at the end comes a summary, on standard output.\n\n" +
			"Start it on every node, with the file that quorate run will have. The shadows form a cluster of their own, on the\n" +
			"configured port, so quorate run cannot run on the host at the same time. What they decide is what quorate would if\n" +
			"what runs now were stopped everywhere. Checks do run. With election: vrrp nothing at all is sent.\n\n" +
			"It ends at the first SIGINT, SIGTERM or SIGHUP, or after --for.",
		Example: "  quorate shadow --config /etc/quorate/quorate.yaml\n  quorate shadow --for 10m --json > shadow.json",
		Args:    noArguments,
	}
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		if length < 0 {
			return misuse("--for %s: must not be negative; 0 is until it is stopped", length)
		}
		cfg, err := config.Load(file)
		if err != nil {
			return err
		}
		links := func(fsm.Document) ([]config.Link, error) { // what runs now has put the groups' addresses there
			there, err := preflight.Links(fsm.Document{})
			vips := cfg.Document.Addrs()
			return config.Without(there, func(a config.LinkAddress) bool { return slices.Contains(vips, a.Prefix.Addr()) }), err
		}
		present, err := links(cfg.Document)
		if err == nil {
			err = preflight.Fit(cfg, present)
		}
		if err != nil {
			return err
		}
		log := logging.NewLogger(cfg, cmd.ErrOrStderr())
		defer log.Close()
		fmt.Fprintf(cmd.ErrOrStderr(), "ask this node with: quorate status --socket %s\n", daemon.ShadowConfig(cfg).Socket)
		ctx, cancel := context.WithCancel(cmd.Context())
		defer cancel()
		stop, ended := stopSignals(ctx, cancel, log.Logger, length, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
		defer ended()
		report, err := daemon.Shadow(ctx, daemon.Options{Config: cfg, Version: version, Log: log.Logger, Links: links,
			Stop: stop})
		if err != nil {
			return err
		}
		if err := show(cmd, report, func(p *termui.Page) { shadowText(p, report) }); err != nil {
			return err
		}
		return write(cmd.ErrOrStderr(), afterShadow)
	}
	c.Flags().StringVar(&file, "config", file, "configuration file")
	c.Flags().Var(durationFlag(&length, 0), "for", "end after this time; 0: when it is stopped")
	jsonFlag(c)
	return c
}

// afterShadow are the commands that come next, for standard error: standard output has the report.
var afterShadow = nextCommands("next, if quorate would have had the groups where you want them: first on the host where keepalived is Backup,\n"+
	"with vrrp.priority below keepalived's, so that nothing moves (docs/migrate.md, step 3)",
	"systemctl disable --now keepalived && systemctl enable --now quorate", "quorate status", "quorate vrrp")

// shadowText is the summary for people.
func shadowText(p *termui.Page, r shadow.Report) {
	whose := "cluster " + r.Cluster
	if r.Election == core.ElectionVRRP {
		whose = "a VRRP router of its own"
	}
	p.Line("shadow of %s, %s: from %s for %s", r.Node, whose, r.From.Format(time.DateTime),
		lasting(r.From, r.Until))
	if len(r.Groups) == 0 {
		p.WriteString("nothing was compared\n")
		return
	}
	rows := termui.Columns("GROUP", "AGREED", "DIFFERED", "NOBODY HEARD", "NOW", "REALLY", "QUORATE")
	for _, g := range r.Groups {
		rows.Add(g.Group, seconds(g.AgreedMS), seconds(g.DifferedMS), seconds(g.NobodyMS), g.Verdict,
			cmp.Or(g.Really, "none"), would(r, g.Would))
	}
	p.Rows(rows)
	for _, g := range r.Groups {
		p.WriteString("\n" + p.Paint(termui.Strong, g.Group) + "  " + p.Wrap(humanize.All(g.Addresses), "  ") + "\n")
		for _, line := range shadowLines(r, g) {
			p.Indented("      ", "  %s", line)
		}
	}
}

// shadowLines is what happened with a group, in order of time.
func shadowLines(r shadow.Report, g shadow.GroupReport) []string {
	type line struct {
		at   time.Time
		text string
	}
	var all []line
	add := func(at time.Time, format string, args ...any) {
		all = append(all, line{at, at.Format(time.TimeOnly) + "  " + fmt.Sprintf(format, args...)})
	}
	for _, c := range g.Changes {
		add(c.At, "really: %s -> %s; quorate: %s", cmp.Or(c.From, "nobody"), cmp.Or(c.To, "nobody"), would(r, c.Would))
	}
	for _, d := range g.Decisions {
		add(d.At, "quorate: %s -> %s%s", would(r, d.From), would(r, d.To), humanize.Aside(d.Reason))
	}
	for _, t := range g.TwoHosts {
		add(t.At, "TWO HOSTS for %s: %s", lasting(t.At, t.Until), strings.Join(t.Who, " and "))
	}
	for _, d := range g.Differences {
		add(d.At, "not the same for %s: really %s, quorate: %s", lasting(d.At, d.Until), cmp.Or(d.Really, "nobody"),
			would(r, d.Would))
	}
	slices.SortStableFunc(all, func(a, b line) int { return a.at.Compare(b.at) })
	out := slicesx.Map(all, func(l line) string { return l.text })
	if g.Left > 0 {
		out = append(out, fmt.Sprintf("and %s, for which there was no room", humanize.Count(g.Left, "more note")))
	}
	if len(g.Heard) > 0 {
		top := g.Heard[0]
		out = append(out, fmt.Sprintf("priorities: quorate's adverts would say %d, the highest heard is %d (%s)",
			g.Priority, top.Priority, cmp.Or(top.Node, top.Address)))
	}
	return out
}

// would is who would have a group.
func would(r shadow.Report, node string) string {
	if node == "" && r.Election == core.ElectionVRRP {
		return "another router"
	}
	return cmp.Or(node, "nobody")
}

func lasting(from, until time.Time) string {
	return until.Sub(from).Round(100 * time.Millisecond).String()
}

func seconds(ms float64) string { return humanize.Duration(ms).Round(100 * time.Millisecond).String() }
