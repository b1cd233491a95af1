package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/admin"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/cli/render"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor"
)

func newDoctorCommand() *cobra.Command {
	var node string
	var measure time.Duration
	filterByNode := func(report doctor.Report, err error) (doctor.Report, error) {
		if err != nil || node == "" {
			return report, err
		}
		report, known := report.ForNode(node)
		if !known {
			return report, fmt.Errorf("node %s is not in this cluster; run quorate members to list the nodes", node)
		}
		return report, nil
	}
	c := bindDaemonCommand(&cobra.Command{
		Use:   "doctor",
		Short: "Test whether a failover would work",
		Long: `Inspect every node and test the network between them: ports, multicast, VRRP, gratuitous ARP,
MTU, clocks and disks. The first line is the verdict: OK, WARNING or BROKEN. Each finding has its
id from docs/findings.md, and describes the problem, its impact and the fix. Nothing is changed,
and test packets on the LAN use addresses that belong to no host. If the daemon is not running,
only this host is inspected.

Each standby is compared with the owner: would it listen on the TCP ports that clients use, are
those ports open, and does it have routes to the clients? No connection is opened to a service.

Each node also runs the tests of "quorate check" on its file and on the cluster configuration.

The exit code is 1 if a finding would break a failover. Notes and warnings do not affect it.`,
		Example: "  quorate doctor\n  quorate doctor --node n2\n" +
			"  quorate doctor --json | jq '.findings[] | select(.severity == \"broken\")'",
		Args: noArgs,
	}, daemonCommand[doctor.Report]{
		request: func(ctx context.Context, client *api.Client, _ []string) (doctor.Report, error) {
			if err := doctor.ValidateProbeDuration(measure); err != nil {
				return doctor.Report{}, usageErrorf("--time: %v", err)
			}
			s, err := client.Doctor(ctx, api.DoctorRequest{MeasureMS: measure.Milliseconds()})
			return filterByNode(s.Report, err)
		},
		offline: func(ctx context.Context, t *daemonTarget, cause error) (doctor.Report, error) {
			cfg, err := t.loadConfig()
			if errs, invalid := errors.AsType[config.Errors](err); invalid {
				return admin.DiagnoseInvalidFile(errs), nil
			}
			if err != nil && t.configFile == "" {
				err = fmt.Errorf("%w; %v; use --config to inspect this host without the daemon", cause, err)
			}
			if err != nil {
				return doctor.Report{}, err
			}
			return filterByNode(admin.DiagnoseHost(ctx, cfg, version, cause))
		},
		invalidFile: admin.DiagnoseInvalidFile,
		render:      render.WriteDoctor,
		exitErr:     func(r doctor.Report) error { return errReportedIf(r.Broken > 0) },
	})
	c.Flags().StringVar(&node, "node", "", "show only the findings for this node")
	c.Flags().Var(durationFlag(&measure, doctor.DefaultProbeDuration), "time",
		"duration of the network test, "+doctor.MinProbeDuration.String()+" to "+doctor.MaxProbeDuration.String())
	// Fails only for an undefined flag.
	_ = c.RegisterFlagCompletionFunc("node", completeArgs(completeNodes))
	return c
}
