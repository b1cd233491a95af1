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
		Short: "Generate a cluster key",
		Long: `Generate the secret key that all nodes of a cluster share. Run this once per cluster and copy
the file to every node. Any host with the key can join the cluster, so keep the file readable
only by its owner.`,
		Example: "  quorate keygen --out /etc/quorate/cluster.key",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if out == "" {
				if missing {
					return usageErrorf("--if-missing requires --out")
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
	c.Flags().StringVar(&out, "out", "", "write the key to this new file with mode 0600, instead of to standard output")
	c.Flags().BoolVar(&missing, "if-missing", false, "with --out: keep an existing file and succeed")
	return c
}
