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
	var t target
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
		Args:    noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if q.since < 0 || q.last < 0 {
				return misuse("--since and -n count back and cannot be negative, got %s and %d",
					q.since, q.last)
			}
			client, err := t.client()
			if err != nil {
				return err
			}
			defer client.Close()
			return q.run(cmd, client)
		},
	}
	t.flags(c)
	f := c.Flags()
	f.BoolVarP(&q.follow, "follow", "f", false, "go on with what happens next, until interrupted")
	f.StringVar(&q.group, "group", "", "only changes of owner of this group")
	f.Var(durationFlag(&q.since, 0), "since", "only what happened within this time, such as 1h")
	f.IntVarP(&q.last, "last", "n", q.last, "only the last so many; 0: all that are remembered")
	f.BoolVar(&q.asJSON, "json", false, jsonHelp+"; with -f one event in each line")
	_ = c.RegisterFlagCompletionFunc("group", completing(groupNames)) // it fails for a flag that is not there
	return c
}

func (q eventsQuery) run(cmd *cobra.Command, client *api.Client) error {
	all, err := client.Events(cmd.Context(), 0, 0)
	if err := errors.Join(err, noteVersion(cmd, client)); err != nil {
		return err
	}
	all.Events = q.wanted(all.Events, time.Now())
	if q.last > 0 {
		all.Events = all.Events[max(0, len(all.Events)-q.last):]
	}
	if q.follow {
		return q.tail(cmd, client, all)
	}
	return show(cmd, all, func(p *termui.Page) {
		if len(all.Events) == 0 {
			p.WriteString("no events\n")
		}
		p.WriteString((&eventLines{screen: p.Screen}).text(all.Events, time.Now()))
	})
}

// wanted are the events that were asked for.
func (q eventsQuery) wanted(all []api.Event, now time.Time) []api.Event {
	return slices.DeleteFunc(slices.Clone(all), func(e api.Event) bool {
		return q.group != "" && e.Group != q.group || q.since > 0 && now.Sub(e.At) > q.since
	})
}

const (
	// reconnectEvery is between attempts to ask a daemon that does not answer.
	reconnectEvery = time.Second
	// holdingWait is between two questions while an event is held back.
	holdingWait = 500 * time.Millisecond
)

// tail shows what there is and then what comes, until it is interrupted. A daemon that is
// restarted meanwhile is asked again: any node goes on where another ended.
func (q eventsQuery) tail(cmd *cobra.Command, client *api.Client, first api.Events) error {
	ctx, stop := signal.NotifyContext(cmd.Context(), unix.SIGINT, unix.SIGTERM)
	defer stop()
	q.since = 0 // that was about the past
	out := cmd.OutOrStdout()
	lines := eventLines{screen: screen(cmd, out)}
	tell := func(all []api.Event) error { return write(out, lines.text(all, time.Now())) }
	if q.asJSON {
		tell = func(all []api.Event) error {
			for _, e := range all {
				if err := json.NewEncoder(out).Encode(e); err != nil {
					return fmt.Errorf("write the output: %w", err)
				}
			}
			return nil
		}
	}
	f := eventtext.Follower{After: first.Index}
	for news, unheard := first.Events, false; ; {
		if err := tell(news); err != nil {
			return err
		}
		news = nil
		got, err := client.Events(ctx, f.After, api.EventsWait)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && !unheard:
			if err := write(cmd.ErrOrStderr(), fmt.Sprintf("quorate: %v; trying again\n", err)); err != nil {
				return err
			}
			fallthrough
		case err != nil:
			unheard = true
			syncx.After(ctx, reconnectEvery)
			continue
		}
		unheard = false
		got.Events = q.wanted(got.Events, time.Now())
		if q.asJSON { // programs get every version at once
			news, f.After = got.Events, got.Index
			continue
		}
		if news = f.Take(got, time.Now()); f.After < got.Index {
			syncx.After(ctx, holdingWait)
		}
	}
}

// eventLines writes events as aligned lines. It keeps the widths of its columns, so that
// what follows stays below what came before.
type eventLines struct {
	screen termui.Screen
	wide   [4]int
}

// text is one line for each event; on a screen that is too narrow it goes on in further
// lines, and where even the columns do not fit they are not aligned.
func (l *eventLines) text(all []api.Event, now time.Time) string {
	var rows [][]string
	for _, e := range all {
		r := eventtext.Columns(e, now)
		rows = append(rows, r)
		for i := range l.wide {
			l.wide[i] = max(l.wide[i], utf8.RuneCountInString(r[i]))
		}
	}
	columns := 0
	for _, w := range l.wide {
		columns += w + 2
	}
	align := l.screen.Width == 0 || columns <= l.screen.Width
	indent := strings.Repeat(" ", min(l.wide[0]+2, l.screen.Width/3))
	var b strings.Builder
	for _, r := range rows {
		line := ""
		for i, cell := range r {
			if align && i < len(l.wide) {
				cell = fmt.Sprintf("%-*s", l.wide[i], cell)
			}
			if cell != "" {
				line += cell + "  "
			}
		}
		b.WriteString(l.screen.Wrap(strings.TrimRight(line, " "), indent) + "\n")
	}
	return b.String()
}
