package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/coreos/go-systemd/v22/journal"
	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/termui"
)

// jsonFlagUsage is the help text of --json. It points to the schemas that document the fields.
const jsonFlagUsage = "print JSON (schemas: /usr/share/doc/quorate/schemas)"

func addJSONFlag(c *cobra.Command) {
	c.Flags().Bool("json", false, jsonFlagUsage)
}

func wantsJSON(cmd *cobra.Command) bool {
	yes, _ := cmd.Flags().GetBool("json") // false for a command without this flag
	return yes
}

// printResult prints a command's result to stdout. With --json it prints value, indented for
// readability. Otherwise it prints the text that render produces.
func printResult(cmd *cobra.Command, value any, render func(*termui.Page)) error {
	if !wantsJSON(cmd) {
		return printPage(cmd, cmd.OutOrStdout(), render)
	}
	b, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return fmt.Errorf("encode the output: %w", err)
	}
	return writeOutput(termui.Raw(cmd.OutOrStdout()), string(b)+"\n")
}

// printPage renders human-readable text and writes it to w, which is the command's stdout or
// stderr.
func printPage(cmd *cobra.Command, w io.Writer, render func(*termui.Page)) error {
	return writeOutput(termui.Raw(w), renderPage(outputScreen(cmd, w), render))
}

// outputScreen returns the width and color settings for w, taking --color into account.
func outputScreen(cmd *cobra.Command, w io.Writer) termui.Screen {
	return termui.NewScreen(w, *cmd.Flag(colorFlagName).Value.(*termui.ColorMode))
}

// isJournal reports whether w is a standard stream that systemd has connected to the journal. The
// daemon's unit runs `quorate check` and `quorate release`, and their output joins the daemon's log.
func isJournal(w io.Writer) (yes bool) {
	// An error means that JOURNAL_STREAM is malformed or the stream is closed.
	switch termui.Raw(w) {
	case os.Stdout:
		yes, _ = journal.StdoutIsJournalStream()
	case os.Stderr:
		yes, _ = journal.StderrIsJournalStream()
	}
	return yes
}

// renderPage returns the text that render produces for the screen s.
func renderPage(s termui.Screen, render func(*termui.Page)) string {
	p := &termui.Page{Screen: s}
	render(p)
	return p.String()
}

// writeOutput writes text to w and reports failures, so that output redirected to a full disk does
// not look like success.
func writeOutput(w io.Writer, text string) error {
	if _, err := io.WriteString(w, text); err != nil {
		return fmt.Errorf("write the output: %w", err)
	}
	return nil
}

// printf writes to the command's standard output.
func printf(cmd *cobra.Command, format string, args ...any) error {
	return writeOutput(cmd.OutOrStdout(), fmt.Sprintf(format, args...))
}

// warningPrinter returns a function that prints non-fatal errors to the command's stderr.
func warningPrinter(cmd *cobra.Command) func(error) {
	return func(err error) { _ = writeOutput(cmd.ErrOrStderr(), fmt.Sprintf("quorate: warning: %v\n", err)) }
}

// warnIfUnconfirmed prints why a result may be out of date, unless reason is empty.
func warnIfUnconfirmed(cmd *cobra.Command, reason string) {
	if reason != "" {
		warningPrinter(cmd)(errors.New(reason))
	}
}

const colorFlagName = "color"

// addColorFlag adds --color to the root command as a persistent flag, which all commands inherit.
func addColorFlag(root *cobra.Command) {
	when := termui.ColorAuto
	root.PersistentFlags().Var(&when, colorFlagName,
		"when to colour the output; auto colours on a terminal unless NO_COLOR is set")
	values := cobra.FixedCompletions(termui.ColorModes, cobra.ShellCompDirectiveNoFileComp)
	_ = root.RegisterFlagCompletionFunc(colorFlagName, values) // fails only for an undefined flag
}
