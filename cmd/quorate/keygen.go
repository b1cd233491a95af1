package main

import (
	"errors"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/election/peerlink"
)

func newKeygenCommand() *cobra.Command {
	var out string
	var missing bool
	c := &cobra.Command{
		Use:   "keygen",
		Short: "Make the secret that all nodes of a cluster share",
		Long: "Make the secret that all nodes of a cluster share, once for the whole cluster. Copy the file to every node.\n" +
			"Who has it can be a node: keep it readable by its owner alone.",
		Example: "  quorate keygen --out /etc/quorate/cluster.key",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if out == "" {
				if missing {
					return usageErrorf("--if-missing is about a file: name it by --out")
				}
				return printf(cmd, "%s", peerlink.GenerateKey())
			}
			err := peerlink.WriteKey(out)
			if missing && errors.Is(err, fs.ErrExist) {
				return nil
			}
			return err
		},
	}
	c.Flags().StringVar(&out, "out", "", "write it to this new file, mode 0600, instead of to standard output")
	c.Flags().BoolVar(&missing, "if-missing", false, "with --out: leave a file that is there as it is, and succeed")
	return c
}
