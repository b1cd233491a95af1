package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/cli/preflight"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/termui"
)

func newCheckCommand() *cobra.Command {
	var example, schema bool
	c := &cobra.Command{
		Use:   "check FILE",
		Short: "Check a configuration file on this host",
		Long: "Check a configuration file against itself and against this host's devices and key, and say what the daemon will\n" +
			"do with it: which address goes to which device, routes, rules, adverts, timers, and the longest failover. The way\n" +
			"to a witness is measured once. Nothing is changed. On a machine that is no node, such as a laptop or CI, the file\n" +
			"alone is checked: \"valid\", and exit code 3.\n\n" +
			"--example prints a file to begin with, and --json-schema what an editor needs to complete and check one.",
		Example: "  quorate check /etc/quorate/quorate.yaml\n" +
			"  sed /^lease:/d /etc/quorate/quorate.yaml | quorate check -    # what if\n" +
			"  quorate check --example > quorate.yaml           # every key, with its default and its bounds\n" +
			"  quorate check --json-schema > quorate.schema.json",
		Args: func(cmd *cobra.Command, args []string) error {
			if example && schema {
				return usageErrorf("check takes --example or --json-schema, got both")
			}
			if example || schema {
				return exactArgs(0, "no file with --example and --json-schema")(cmd, args)
			}
			return exactArgs(1, "a configuration file, or - for the standard input")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case example:
				return printf(cmd, "%s", config.Example())
			case schema:
				return printf(cmd, "%s", config.JSONSchema())
			}
			r, err := preflight.Check(cmd.Context(), cmd.InOrStdin(), args[0])
			if err != nil {
				return err
			}
			return printCheckReport(cmd, r)
		},
	}
	addJSONFlag(c)
	c.Flags().BoolVar(&example, "example", false, "print a commented file with every key")
	c.Flags().BoolVar(&schema, "json-schema", false, "print the JSON Schema of the file (draft 2020-12)")
	return c
}

// printCheckReport prints the result of a configuration check. Errors go to stderr in compiler
// style, unless they are part of the JSON output, and everything else goes to stdout. It returns an
// error unless the report is OK.
func printCheckReport(cmd *cobra.Command, r preflight.Report) error {
	err := printResult(cmd, r, func(p *termui.Page) {
		for _, n := range r.Notes {
			fmt.Fprintln(p, "note:", n)
		}
		for _, w := range r.Warnings {
			fmt.Fprintf(p, "%s %s\n", p.Render(termui.Warn, "warning:"), w)
		}
		switch {
		case r.OK:
			fmt.Fprintf(p, "ok: %s\n%s", r.File, r.Plan.Text())
		case r.Valid:
			fmt.Fprintf(p, "valid: %s\n%s", r.File, r.Plan.Text())
		}
	})
	switch {
	case err != nil || r.OK:
		return err
	case r.Valid:
		return errNotANode
	}
	if !wantsJSON(cmd) {
		err = printPage(cmd, cmd.ErrOrStderr(), func(p *termui.Page) {
			for _, e := range r.Errors {
				fmt.Fprintln(p, e.Render(p.Screen))
			}
		})
		if err != nil {
			return err
		}
	}
	text := r.File + ": " + humanize.Count(len(r.Errors), "error")
	if r.Starts {
		text += "; the daemon runs all the same, and cannot serve here what they are about"
	}
	return errors.New(text)
}
