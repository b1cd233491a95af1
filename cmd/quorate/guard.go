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
		Short: "Block the cluster's VIPs on this host until the daemon starts",
		Long: `Block the cluster's VIPs on this host until the daemon starts or this command is stopped.

A VIP may also be in the host's own network configuration. systemd runs this command before the
network is configured, so that the host cannot use the VIP while another node owns it. On a host
that has never been a member, the command does nothing. The packet filter stays in place after
the command exits; "quorate release" removes it.`,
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
			cfg, _ := config.LoadAllowingUnknownAddress(file)
			// Report readiness to systemd even on failure, so that dependent units do not wait.
			defer notifyReady()
			blocklist, err := guard.Load(file, cfg)
			if err != nil {
				return err
			}
			return guard.EnforceUntilDaemonStarts(ctx, blocklist, notifyReady)
		},
	}
	c.Flags().StringVar(&file, "config", file, "configuration file")
	c.Flags().Var(durationFlag(&duration, 0), "for", "exit after this time; 0 waits until the daemon starts")
	return c
}

// notifyReady tells systemd that the service has started.
func notifyReady() {
	_, _ = daemon.SdNotify(false, daemon.SdNotifyReady) // an error means that no service manager is listening
}
