package main

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/cli/bugreport"
	"github.com/quorate/quorate/internal/cli/render"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
)

func newDebugCommand() *cobra.Command {
	var t daemonTarget
	var output string
	c := &cobra.Command{
		Use:   "debug",
		Short: "Collect a support bundle",
		Long: `Write an archive with the information needed to diagnose a problem: the configuration, the
status and kernel state of every reachable node, the doctor's findings, the log, goroutine
stacks, and the daemon's last 10,000 events with its decision on each.

The command takes a few seconds and changes nothing. If the daemon is down or hung, it collects
as much as it can; README.txt in the archive lists the missing files. Secrets are redacted.`,
		Example: "  quorate debug\n  quorate debug --output - > report.tar.gz",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			file := cmp.Or(t.configFile, defaultConfig)
			socket := cmp.Or(t.socket, defaultSocket)
			if cfg, err := config.LoadAllowingUnknownAddress(file); err == nil && t.socket == "" {
				socket = cfg.Socket
			}
			client := api.NewClient(socket, version)
			defer client.Close()
			r := bugreport.Gather(cmd.Context(), bugreport.Source{
				Client:     client,
				Socket:     socket,
				ConfigFile: file,
				Version:    version,
				RenderStatus: func(p *termui.Page, st nodestatus.Status) {
					render.WriteStatus(p, st, diagnose.Findings(st))
				},
			})
			name := cmp.Or(output, r.FileName())
			var err error
			if output == "-" {
				name = "the archive"
				err = writeToStream(cmd, cmd.OutOrStdout(), r.Archive)
			} else {
				err = writeOutputFile(cmd, name, r.Archive)
			}
			if err != nil {
				return fmt.Errorf("write %s: %w", name, err)
			}
			return printPage(cmd, cmd.OutOrStdout(), func(p *termui.Page) {
				p.StyledLine(termui.Good, "wrote %s (%d kB); secrets are redacted", name, len(r.Archive)/1000+1)
				for _, m := range r.Missing {
					p.StyledLine(termui.Warn, "missing or incomplete: %s: %s", humanize.Join(m.Files), m.Reason)
				}
			})
		},
	}
	t.addFlags(c)
	c.Flags().StringVarP(&output, "output", "o", "",
		"file to write, or - for standard output (default quorate-NODE-TIME.tar.gz)")
	return c
}
