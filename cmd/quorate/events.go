package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/signal"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/cli/render"
	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/syncx"
)

// An eventsQuery holds the flags that select and format the output of `quorate events`.
type eventsQuery struct {
	group string
	since time.Duration // maximum age; zero means no limit
	last  int           // maximum number of events; zero means no limit
	// limitHealthSeparately applies last to the events of health checks and to the others separately,
	// so that a flapping health check cannot hide a failover.
	limitHealthSeparately bool
	follow                bool
	asJSON                bool
}

func newEventsCommand() *cobra.Command {
	var t daemonTarget
	q := eventsQuery{last: 20}
	c := &cobra.Command{
		Use:   "events",
		Short: "Show the history of failovers and other cluster changes",
		Long: `Show the cluster's events, oldest first. Every node has the same history of the last 1024
events, and of the last 256 failures and recoveries of health checks. Without -n, the command
shows the last 20 of each.

An owner change shows an upper bound on the time without an owner, and its phases in
milliseconds:

  detected   until the previous owner was declared lost
  elected    until a new owner was assigned
  waited     until the previous lease had expired and the new one was confirmed
  stopped    with a before_active hook: until the service had stopped on the previous owner
  started    with a before_active hook: until that hook had succeeded
  bound      until the VIPs were added to the interface
  announced  until the first gratuitous ARP or neighbour advertisement was sent

If no running node saw the outage begin, the time is a lower bound and is marked "at least".
docs/monitoring.md says what can delay each phase, and docs/reasons.md lists the reasons.`,
		Example: "  quorate events\n  quorate events -n 5 --group web\n" +
			"  quorate events --since 1h --json | jq '.events[].reason'",
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if q.since < 0 || q.last < 0 {
				return usageErrorf("--since and -n must not be negative, got %s and %d", q.since, q.last)
			}
			q.limitHealthSeparately = !cmd.Flags().Changed("last")
			client, err := t.newClient()
			if err != nil {
				return err
			}
			defer client.Close()
			return q.run(cmd, client)
		},
	}
	t.addFlags(c)
	f := c.Flags()
	f.BoolVarP(&q.follow, "follow", "f", false, "print new events as they occur, until interrupted")
	f.StringVar(&q.group, "group", "", "show only the events of this group")
	f.Var(values.NewAgeFlag(&q.since), "since", "show only events newer than this, such as 1h or 2d")
	f.IntVarP(&q.last, "last", "n", q.last, "number of most recent events to show; 0 shows all")
	f.BoolVar(&q.asJSON, "json", false, jsonFlagUsage+"; with -f, one event per line")
	// Fails only for an undefined flag.
	_ = c.RegisterFlagCompletionFunc("group", completeArgs(completeGroups))
	return c
}

func (q eventsQuery) run(cmd *cobra.Command, client *api.Client) error {
	all, err := client.Events(cmd.Context(), 0, 0)
	if err := errors.Join(err, warnVersionMismatch(cmd, client)); err != nil {
		return err
	}
	all.Events = q.limit(q.filter(all.Events, time.Now()))
	if q.follow {
		return q.tail(cmd, client, all)
	}
	return printResult(cmd, all, func(p *termui.Page) {
		if len(all.Events) == 0 {
			p.WriteString("no events\n")
		}
		p.WriteString((&eventFormatter{screen: p.Screen}).format(all.Events, time.Now()))
	})
}

// filter returns the events that match --group and --since.
func (q eventsQuery) filter(all []api.Event, now time.Time) []api.Event {
	return slices.DeleteFunc(slices.Clone(all), func(e api.Event) bool {
		otherGroup := q.group != "" && e.Group != q.group
		tooOld := q.since > 0 && now.Sub(e.At) > q.since
		return otherGroup || tooOld
	})
}

// limit returns the most recent events that -n allows, in their original order.
func (q eventsQuery) limit(all []api.Event) []api.Event {
	if q.last == 0 {
		return all
	}
	kept := []api.Event{}
	var health, others int
	for _, e := range slices.Backward(all) {
		count := &others
		isHealth := e.Kind == fsm.EventUnhealthy.String() || e.Kind == fsm.EventHealthy.String()
		if isHealth && q.limitHealthSeparately {
			count = &health
		}
		*count++
		if *count <= q.last {
			kept = append(kept, e)
		}
	}
	slices.Reverse(kept)
	return kept
}

const (
	// reconnectInterval is the delay between retries while the daemon does not respond.
	reconnectInterval = time.Second
	// heldEventPollInterval is the delay between requests while the output waits for an event that
	// still lacks the new owner's report.
	heldEventPollInterval = 500 * time.Millisecond
)

// tail prints the events in first, and then prints new events until it is interrupted. It
// reconnects if the daemon restarts, and resumes at the same index, which is valid on every node.
func (q eventsQuery) tail(cmd *cobra.Command, client *api.Client, first api.Events) error {
	ctx, stop := signal.NotifyContext(cmd.Context(), unix.SIGINT, unix.SIGTERM)
	defer stop()
	q.since = 0 // --since applies only to past events
	out := cmd.OutOrStdout()
	lines := eventFormatter{screen: outputScreen(cmd, out)}
	emit := func(all []api.Event) error { return writeOutput(out, lines.format(all, time.Now())) }
	if q.asJSON {
		emit = func(all []api.Event) error {
			for _, e := range all {
				if err := json.NewEncoder(termui.Raw(out)).Encode(e); err != nil {
					return fmt.Errorf("write the output: %w", err)
				}
			}
			return nil
		}
	}
	f := render.EventFollower{After: first.Index}
	for batch, disconnected := first.Events, false; ; {
		if err := emit(batch); err != nil {
			return err
		}
		batch = nil
		got, err := client.Events(ctx, f.After, api.MaxEventsWait)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && !disconnected:
			if err := writeOutput(cmd.ErrOrStderr(), fmt.Sprintf("quorate: %v; retrying\n", err)); err != nil {
				return err
			}
			fallthrough
		case err != nil:
			disconnected = true
			syncx.Sleep(ctx, reconnectInterval)
			continue
		}
		disconnected = false
		got.Events = q.filter(got.Events, time.Now())
		if q.asJSON { // JSON output prints an event at once, and again whenever it is updated
			batch = got.Events
			f.After = got.Index
			continue
		}
		batch = f.Process(got, time.Now())
		if f.After < got.Index {
			syncx.Sleep(ctx, heldEventPollInterval)
		}
	}
}

// An eventFormatter formats events in aligned columns. It remembers the column widths between
// calls, so that later events line up with earlier ones.
type eventFormatter struct {
	screen termui.Screen
	widths [4]int
}

// format returns one line per event, wrapped to the screen width. If the screen is too narrow even
// for the fixed columns, they are not aligned.
func (f *eventFormatter) format(all []api.Event, now time.Time) string {
	var rows [][]string
	for _, e := range all {
		r := render.EventColumns(e, now)
		rows = append(rows, r)
		for i := range f.widths {
			f.widths[i] = max(f.widths[i], utf8.RuneCountInString(r[i]))
		}
	}
	columns := 0
	for _, w := range f.widths {
		columns += w + 2
	}
	align := f.screen.Width == 0 || columns <= f.screen.Width
	indent := strings.Repeat(" ", min(f.widths[0]+2, f.screen.Width/3))
	var b strings.Builder
	for _, r := range rows {
		line := ""
		for i, cell := range r {
			if align && i < len(f.widths) {
				cell = fmt.Sprintf("%-*s", f.widths[i], cell)
			}
			if cell != "" {
				line += cell + "  "
			}
		}
		b.WriteString(f.screen.Wrap(strings.TrimRight(line, " "), indent) + "\n")
	}
	return b.String()
}
