package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/cli/checkreport"
	"github.com/quorate/quorate/internal/cli/timing"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/preflight"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
)

func newCheckCommand() *cobra.Command {
	var example, schema bool
	c := &cobra.Command{
		Use:   "check [FILE]",
		Short: "Validate a configuration file on this host",
		Long: `Validate a configuration file, including this host's interfaces, programs and cluster key, and
show what the daemon will do with it: the interface of each VIP, routes, rules, VRRP adverts,
timers and the worst-case failover time. If a witness is configured, its latency is measured.
Nothing is changed. FILE defaults to /etc/quorate/quorate.yaml; use - for standard input.

The worst case includes the time for the voters' disks if the daemon at the file's socket reports
it, and otherwise assumes fast disks. Whether the file is valid never depends on the disks.

On a node of a cluster, the command also warns if the file's vips, checks or hooks were edited but
not applied. Only "quorate apply" activates them; a restart does not.

On a machine that is not a node, such as a laptop or a CI runner, only the file is validated. If
it is valid, the command prints "valid" and exits with status 3.

--example prints a commented example file. --json-schema prints a schema for completion and
validation in an editor.`,
		Example: `  quorate check
  quorate check /etc/quorate/quorate.yaml
  sed /^lease:/d /etc/quorate/quorate.yaml | quorate check -   # preview an edit
  quorate check --example > quorate.yaml                       # every key, with its default and limits
  quorate check --json-schema > quorate.schema.json`,
		Args: func(cmd *cobra.Command, args []string) error {
			if example && schema {
				return usageErrorf("--example and --json-schema cannot be used together")
			}
			if example || schema {
				return exactArgs(0, "no file with --example and --json-schema")(cmd, args)
			}
			return atMostOneArg("one configuration file, or - for standard input")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case example:
				return printf(cmd, "%s", config.Example())
			case schema:
				return printf(cmd, "%s", config.JSONSchema())
			}
			r, err := preflight.Check(cmd.Context(), cmd.InOrStdin(), cmp.Or(cmp.Or(args...), defaultConfig))
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), checkDaemonTimeout)
			defer cancel()
			r.CompareWithCluster(func(socket string) (*fsm.State, error) { return fetchState(ctx, socket) })
			return printCheckReport(cmd, r, fetchDisks(ctx, r))
		},
	}
	addJSONFlag(c)
	c.Flags().BoolVar(&example, "example", false, "print a commented example file with every key")
	c.Flags().BoolVar(&schema, "json-schema", false, "print the JSON Schema of the configuration file (draft 2020-12)")
	return c
}

// checkDaemonTimeout limits how long `quorate check` waits in total for a daemon, which it does not
// need.
const checkDaemonTimeout = 2 * time.Second

func fetchState(ctx context.Context, socket string) (*fsm.State, error) {
	client := api.NewClient(socket, version)
	defer client.Close()
	return client.State(ctx)
}

// fetchDisks asks the daemon at the socket of a checked file for the sync times of the voters. It
// returns the zero value unless a node of the file's cluster replies.
func fetchDisks(ctx context.Context, r preflight.Result) timing.Disks {
	if !r.OK || r.Config.Election != config.ElectRaft {
		return timing.Disks{}
	}
	client := api.NewClient(r.Config.Socket, version)
	defer client.Close()
	st, err := client.Status(ctx)
	if err != nil || st.Cluster != r.Config.Cluster {
		return timing.Disks{}
	}
	return timing.DisksOf(st)
}

// printCheckReport prints the result of a configuration check. Errors go to stderr in compiler
// style, unless they are part of the JSON output, and everything else goes to stdout. It returns an
// error unless the report is OK.
func printCheckReport(cmd *cobra.Command, result preflight.Result, disks timing.Disks) error {
	return printCheck(cmd, result, disks, true)
}

// printCheckFindings is like printCheckReport, but does not describe what the file does.
func printCheckFindings(cmd *cobra.Command, result preflight.Result) error {
	return printCheck(cmd, result, timing.Disks{}, false)
}

func printCheck(cmd *cobra.Command, result preflight.Result, disks timing.Disks, withPlan bool) error {
	toJournal := isJournal(cmd.OutOrStdout())
	if toJournal {
		result = result.WithoutSecrets()
	}
	r := checkreport.New(result, disks)
	if toJournal {
		r.Plan = nil // has the URLs of the health checks
	}
	err := printResult(cmd, r, func(p *termui.Page) {
		for _, n := range r.Notes {
			p.Printf("note: %s\n", n)
		}
		writeCheckWarnings(p, result)
		switch {
		case r.OK:
			p.Printf("ok: %s\n", r.File)
		case r.Valid:
			p.Printf("valid: %s\n", r.File)
		}
		if withPlan && r.Plan != nil {
			p.WriteString(r.Plan.Text())
		}
	})
	switch {
	case err != nil || r.OK:
		return err
	case r.Valid:
		return errNotANode
	}
	if isJournal(cmd.ErrOrStderr()) {
		result = result.WithoutSecrets()
	}
	if !wantsJSON(cmd) {
		err = printPage(cmd, cmd.ErrOrStderr(), func(p *termui.Page) { writeCheckErrors(p, result) })
		if err != nil {
			return err
		}
	}
	text := r.File + ": " + humanize.Count(len(r.Errors), "error")
	if r.Starts {
		text += "; the daemon can still start, but cannot serve the affected groups on this host"
	}
	return errors.New(text)
}

func writeCheckWarnings(p *termui.Page, r preflight.Result) {
	for _, f := range r.Findings {
		if !f.IsError {
			p.WriteString(p.Render(termui.Warn, "warning:"))
			p.Printf(" %s\n", diagnose.WithID(f.Message, f.ID))
		}
	}
}

// writeCheckErrors writes each error with its id, followed by the excerpt of the file if it has one.
func writeCheckErrors(p *termui.Page, r preflight.Result) {
	for _, f := range r.Findings {
		if f.IsError {
			headline, excerpt, _ := strings.Cut(f.Detail.Render(p.Screen), "\n")
			fmt.Fprintln(p, diagnose.WithID(headline, f.ID)+humanize.Prefixed("\n", excerpt))
		}
	}
}
