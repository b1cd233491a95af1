package main

import (
	"context"
	"errors"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
)

const (
	// watchInterval is the time between status polls. It is short enough to show leases counting
	// down.
	watchInterval = 150 * time.Millisecond
	// watchRetryInterval is the delay before a failed request to the daemon is retried.
	watchRetryInterval = 500 * time.Millisecond
	// watchStatusTimeout is how long a status request may take before the view reports the daemon
	// as unresponsive.
	watchStatusTimeout = time.Second
)

func newWatchCommand() *cobra.Command {
	var t daemonTarget
	c := &cobra.Command{
		Use:   "watch",
		Short: "Show groups, leases, nodes and events live",
		Long: `Show the cluster live: its health, the owner and remaining lease of each group, the nodes and
recent events. The view reconnects when the daemon restarts.

Scroll with the arrow keys, k and j, or Page Up and Page Down. Quit with q or Ctrl-C.`,
		Example: "  quorate watch",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			client, err := t.newClient()
			if err != nil {
				return err
			}
			defer client.Close()
			if !termui.IsTerminal(cmd.OutOrStdout()) {
				return errors.New("watch requires a terminal; in scripts, use quorate status --json or quorate events -f")
			}
			ctx, cancel := context.WithCancel(cmd.Context())
			defer cancel()
			w := newWatchModel(outputScreen(cmd, cmd.OutOrStdout()), daemonWatchSource{ctx, client})
			_, err = tea.NewProgram(w, tea.WithContext(ctx), tea.WithOutput(termui.Raw(cmd.OutOrStdout()))).Run()
			if errors.Is(err, tea.ErrInterrupted) ||
				errors.Is(err, tea.ErrProgramKilled) && cmd.Context().Err() != nil {
				return nil // an interrupt is the normal way to exit
			}
			return err
		},
	}
	t.addFlags(c)
	return c
}

// A watchSource supplies the data that `quorate watch` displays.
type watchSource interface {
	// fetchStatus returns a command that waits for the given delay and then fetches the status.
	fetchStatus(after time.Duration) tea.Cmd
	// fetchEvents returns a command that waits for the given delay and then fetches the events
	// after index.
	fetchEvents(index uint64, after time.Duration) tea.Cmd
}

// A statusMsg is the result of fetchStatus, as an eventsMsg is the result of fetchEvents.
type statusMsg struct {
	status          nodestatus.Status
	versionMismatch string // empty unless the daemon's version differs in a way that matters
	err             error
}

type eventsMsg struct {
	events api.Events
	err    error
}

// A daemonWatchSource is a watchSource that queries the daemon.
type daemonWatchSource struct {
	ctx    context.Context
	client *api.Client
}

func (s daemonWatchSource) fetchStatus(delay time.Duration) tea.Cmd {
	return tea.Tick(delay, func(time.Time) tea.Msg {
		ctx, cancel := context.WithTimeout(s.ctx, watchStatusTimeout)
		defer cancel()
		st, err := s.client.Status(ctx)
		if errors.Is(err, context.DeadlineExceeded) {
			err = errors.New("the daemon accepted the connection but does not respond: it is frozen or overloaded")
		}
		return statusMsg{st, s.client.VersionMismatch(), err}
	})
}

func (s daemonWatchSource) fetchEvents(index uint64, delay time.Duration) tea.Cmd {
	return tea.Tick(delay, func(time.Time) tea.Msg {
		e, err := s.client.Events(s.ctx, index, api.MaxEventsWait)
		return eventsMsg{e, err}
	})
}
