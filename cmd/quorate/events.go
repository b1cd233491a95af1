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

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/cli/eventtext"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/internal/util/termui"
)

// An eventsQuery is which events are wanted.
type eventsQuery struct {
	group  string
	since  time.Duration // zero: whatever is remembered
	last   int           // zero: all
	follow bool
	asJSON bool
}

func newEventsCommand() *cobra.Command {
	var t daemonTarget
	q := eventsQuery{last: 20}
	c := &cobra.Command{
		Use:   "events",
		Short: "Tell what happened: each change of owner with its cause, and what else changed the cluster",
		Long: "Tell what happened in the cluster, oldest first. Every node knows the same history, of the last 1024 events.\n\n" +
			"A change of owner says for how long nobody held the group, at most, and of what that was made up, in\n" +
			"milliseconds: until the old owner was judged lost (detected), until another was named (elected), until\n" +
			"that one was allowed to hold the group (waited), until its addresses were on (bound), and until the first\n" +
			"announcement (announced). docs/observability.md says why each can be long.",
		Example: "  quorate events\n  quorate events -n 5 --group web\n  quorate events --since 1h --json | jq '.events[].reason'",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if q.since < 0 || q.last < 0 {
				return usageErrorf("--since and -n count back and cannot be negative, got %s and %d",
					q.since, q.last)
			}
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
	f.BoolVarP(&q.follow, "follow", "f", false, "go on with what happens next, until interrupted")
	f.StringVar(&q.group, "group", "", "only changes of owner of this group")
	f.Var(durationFlag(&q.since, 0), "since", "only what happened within this time, such as 1h")
	f.IntVarP(&q.last, "last", "n", q.last, "only the last so many; 0: all that are remembered")
	f.BoolVar(&q.asJSON, "json", false, jsonFlagUsage+"; with -f one event in each line")
	_ = c.RegisterFlagCompletionFunc("group", completeArgs(completeGroups)) // it fails for a flag that is not there
	return c
}

func (q eventsQuery) run(cmd *cobra.Command, client *api.Client) error {
	all, err := client.Events(cmd.Context(), 0, 0)
	if err := errors.Join(err, warnVersionMismatch(cmd, client)); err != nil {
		return err
	}
	all.Events = q.filter(all.Events, time.Now())
	if q.last > 0 {
		all.Events = all.Events[max(0, len(all.Events)-q.last):]
	}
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

// wanted are the events that were asked for.
func (q eventsQuery) filter(all []api.Event, now time.Time) []api.Event {
	return slices.DeleteFunc(slices.Clone(all), func(e api.Event) bool {
		return q.group != "" && e.Group != q.group || q.since > 0 && now.Sub(e.At) > q.since
	})
}

const (
	// reconnectEvery is between attempts to ask a daemon that does not answer.
	reconnectInterval = time.Second
	// holdingWait is between two questions while an event is held back.
	heldEventPollInterval = 500 * time.Millisecond
)

// tail shows what there is and then what comes, until it is interrupted. A daemon that is
// restarted meanwhile is asked again: any node goes on where another ended.
func (q eventsQuery) tail(cmd *cobra.Command, client *api.Client, first api.Events) error {
	ctx, stop := signal.NotifyContext(cmd.Context(), unix.SIGINT, unix.SIGTERM)
	defer stop()
	q.since = 0 // that was about the past
	out := cmd.OutOrStdout()
	lines := eventFormatter{screen: outputScreen(cmd, out)}
	emit := func(all []api.Event) error { return writeOutput(out, lines.format(all, time.Now())) }
	if q.asJSON {
		emit = func(all []api.Event) error {
			for _, e := range all {
				if err := json.NewEncoder(out).Encode(e); err != nil {
					return fmt.Errorf("write the output: %w", err)
				}
			}
			return nil
		}
	}
	f := eventtext.Follower{After: first.Index}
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
			if err := writeOutput(cmd.ErrOrStderr(), fmt.Sprintf("quorate: %v; trying again\n", err)); err != nil {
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
		if q.asJSON { // programs get every version at once
			batch, f.After = got.Events, got.Index
			continue
		}
		if batch = f.Process(got, time.Now()); f.After < got.Index {
			syncx.Sleep(ctx, heldEventPollInterval)
		}
	}
}

// eventLines writes events as aligned lines. It keeps the widths of its columns, so that
// what follows stays below what came before.
type eventFormatter struct {
	screen termui.Screen
	widths [4]int
}

// text is one line for each event; on a screen that is too narrow it goes on in further
// lines, and where even the columns do not fit they are not aligned.
func (f *eventFormatter) format(all []api.Event, now time.Time) string {
	var rows [][]string
	for _, e := range all {
		r := eventtext.Columns(e, now)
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
