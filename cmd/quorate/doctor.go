package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/admin"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/cli/doctortext"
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
			return report, fmt.Errorf("there is no node %s in this cluster; quorate members lists them", node)
		}
		return report, nil
	}
	c := bindDaemonCommand(&cobra.Command{
		Use:   "doctor",
		Short: "Find out whether a failover would work, before it has to",
		Long: "Ask every node to look at itself and to measure what passes between it and the others: ports, multicast, VRRP, gratuitous\n" +
			"ARP, MTU, clocks, disks. Each finding says what is, why it matters and how to mend it. Nothing is changed: what is sent\n" +
			"bears addresses of nobody. With the daemon down, this host is looked at by itself.\n\n" +
			"Exit code 1 when something would break a failover; notes and warnings do not.",
		Example: "  quorate doctor\n  quorate doctor --node n2\n  quorate doctor --json | jq '.findings[] | select(.severity == \"broken\")'",
		Args:    noArgs,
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
			if err != nil && t.configFile == "" {
				err = fmt.Errorf("%w; with --config this command finds what the daemon would need, and looks at this host by itself", cause)
			}
			if err != nil {
				return doctor.Report{}, err
			}
			return filterByNode(admin.DiagnoseHost(ctx, cfg, version, cause))
		},
		render:  doctortext.Write,
		exitErr: func(r doctor.Report) error { return errReportedIf(r.Broken > 0) },
	})
	c.Flags().StringVar(&node, "node", "", "only what concerns this node")
	c.Flags().Var(durationFlag(&measure, doctor.DefaultProbeDuration), "time",
		"how long to measure between the nodes, "+doctor.MinProbeDuration.String()+" to "+doctor.MaxProbeDuration.String())
	// Fails only for an undefined flag.
	_ = c.RegisterFlagCompletionFunc("node", completeArgs(completeNodes))
	return c
}
