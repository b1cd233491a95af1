package main

import (
	"encoding/json"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/util/termui"
)

// jsonHelp says where the fields are explained.
const jsonHelp = "print JSON (its schema: /usr/share/doc/quorate/schemas)"

func jsonFlag(c *cobra.Command) {
	c.Flags().Bool("json", false, jsonHelp)
}

func asJSON(cmd *cobra.Command) bool {
	yes, _ := cmd.Flags().GetBool("json") // it is false for a command without this flag
	return yes
}

// show prints what a command found: with --json the value, indented because people look at
// it too, and else the text.
func show(cmd *cobra.Command, value any, text func(*termui.Page)) error {
	if !asJSON(cmd) {
		return say(cmd, cmd.OutOrStdout(), text)
	}
	b, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return fmt.Errorf("encode the output: %w", err)
	}
	return printf(cmd, "%s\n", b)
}

// say prints a text for people on one of the command's outputs.
func say(cmd *cobra.Command, w io.Writer, text func(*termui.Page)) error {
	return write(w, page(screen(cmd, w), text))
}

// screen describes one of the command's outputs.
func screen(cmd *cobra.Command, w io.Writer) termui.Screen {
	return termui.Of(w, *cmd.Flag(colour).Value.(*termui.When))
}

// page is a text as it is on a screen.
func page(s termui.Screen, text func(*termui.Page)) string {
	p := &termui.Page{Screen: s}
	text(p)
	return p.String()
}

// write prints text; a full disk behind a redirection must not look like success.
func write(w io.Writer, text string) error {
	if _, err := io.WriteString(w, text); err != nil {
		return fmt.Errorf("write the output: %w", err)
	}
	return nil
}

// printf writes to the command's standard output.
func printf(cmd *cobra.Command, format string, args ...any) error {
	return write(cmd.OutOrStdout(), fmt.Sprintf(format, args...))
}

// warner prints errors that do not keep the command from its work.
func warner(cmd *cobra.Command) func(error) {
	return func(err error) { _ = write(cmd.ErrOrStderr(), fmt.Sprintf("quorate: warning: %v\n", err)) }
}

const colour = "color"

// colourFlag is the root's, for all commands.
func colourFlag(root *cobra.Command) {
	when := termui.Auto
	root.PersistentFlags().Var(&when, colour, "colours in the output; auto: on a terminal, unless NO_COLOR is set")
	values := cobra.FixedCompletions(termui.Whens, cobra.ShellCompDirectiveNoFileComp)
	_ = root.RegisterFlagCompletionFunc(colour, values) // it fails for a flag that is not there
}
