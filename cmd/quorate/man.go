package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

func newManCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "man DIR",
		Short:   "Write the man pages into a directory",
		Long:    "Write a man page for each command into DIR. If SOURCE_DATE_EPOCH is set, it determines their date.",
		Hidden:  true,
		Example: "  quorate man man1",
		Args:    exactArgs(1, "a directory"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return fmt.Errorf("create the man page directory: %w", err)
			}
			cmd.Root().DisableAutoGenTag = true
			cmd.Root().Long += "\n" + rootEpilogue
			header := &doc.GenManHeader{Section: "1", Source: "quorate " + version, Manual: "User commands"}
			if err := doc.GenManTree(cmd.Root(), header, args[0]); err != nil {
				return fmt.Errorf("write the man pages: %w", err)
			}
			return nil
		},
	}
}
