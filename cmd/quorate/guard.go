package main

import (
	"context"
	"os/signal"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/host/guard"
)

func newGuardCommand() *cobra.Command {
	file := defaultConfig
	var duration time.Duration
	c := &cobra.Command{
		Use:   "guard",
		Short: "Keep this host silent as the cluster's addresses until the daemon runs",
		Long: "Keep this host silent as the cluster's addresses until the daemon runs, or until it is stopped.\n" +
			"An address of the cluster can stand in a host's own network settings too. systemd calls this before the network is\n" +
			"configured, so that the host does not answer for it beside its owner. On a host that was never a member it does nothing.\n" +
			"What it has put in the kernel stays when it ends; quorate release takes it off.",
		Example: "  quorate guard --for 1s",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, syscall.SIGINT)
			defer stop()
			if duration > 0 {
				var cancel func()
				ctx, cancel = context.WithTimeout(ctx, duration)
				defer cancel()
			}
			// If the file is invalid, cfg is nil. The daemon reports the error when it starts.
			cfg, _ := config.Load(file)
			// An error means that systemd is not listening.
			ready := func() { _, _ = daemon.SdNotify(false, daemon.SdNotifyReady) }
			// Report readiness to systemd even on failure, so that dependent units do not wait.
			defer ready()
			l, err := guard.Load(file, cfg)
			if err != nil {
				return err
			}
			return guard.EnforceUntilDaemonStarts(ctx, l, ready)
		},
	}
	c.Flags().StringVar(&file, "config", file, "configuration file")
	c.Flags().Var(durationFlag(&duration, 0), "for", "end after this time; 0: when the daemon wants to start")
	return c
}
