package main

import (
	"encoding/json"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/util/termui"
)

// jsonHelp says where the fields are explained.
const jsonFlagUsage = "print JSON (its schema: /usr/share/doc/quorate/schemas)"

func addJSONFlag(c *cobra.Command) {
	c.Flags().Bool("json", false, jsonFlagUsage)
}

func wantsJSON(cmd *cobra.Command) bool {
	yes, _ := cmd.Flags().GetBool("json") // it is false for a command without this flag
	return yes
}

// show prints what a command found: with --json the value, indented because people look at
// it too, and else the text.
func printResult(cmd *cobra.Command, value any, render func(*termui.Page)) error {
	if !wantsJSON(cmd) {
		return printPage(cmd, cmd.OutOrStdout(), render)
	}
	b, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return fmt.Errorf("encode the output: %w", err)
	}
	return printf(cmd, "%s\n", b)
}

// say prints a text for people on one of the command's outputs.
func printPage(cmd *cobra.Command, w io.Writer, render func(*termui.Page)) error {
	return writeOutput(w, renderPage(outputScreen(cmd, w), render))
}

// screen describes one of the command's outputs.
func outputScreen(cmd *cobra.Command, w io.Writer) termui.Screen {
	return termui.NewScreen(w, *cmd.Flag(colorFlagName).Value.(*termui.ColorMode))
}

// page is a text as it is on a screen.
func renderPage(s termui.Screen, render func(*termui.Page)) string {
	p := &termui.Page{Screen: s}
	render(p)
	return p.String()
}

// write prints text; a full disk behind a redirection must not look like success.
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

// warner prints errors that do not keep the command from its work.
func warningPrinter(cmd *cobra.Command) func(error) {
	return func(err error) { _ = writeOutput(cmd.ErrOrStderr(), fmt.Sprintf("quorate: warning: %v\n", err)) }
}

const colorFlagName = "color"

// colourFlag is the root's, for all commands.
func addColorFlag(root *cobra.Command) {
	when := termui.ColorAuto
	root.PersistentFlags().Var(&when, colorFlagName, "colours in the output; auto: on a terminal, unless NO_COLOR is set")
	values := cobra.FixedCompletions(termui.ColorModes, cobra.ShellCompDirectiveNoFileComp)
	_ = root.RegisterFlagCompletionFunc(colorFlagName, values) // it fails for a flag that is not there
}
