package main

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
)

func newKeysCommand() *cobra.Command {
	c := bindDaemonCommand(&cobra.Command{
		Use:   "keys",
		Short: "Show the cluster key fingerprint of each node, or rotate the key",
		Long: `Show the fingerprints of the cluster keys on each node. Normally all nodes have the same key.
During a rotation a node has two: it sends with the primary key and accepts both.`,
		Example: "  quorate keys\n  quorate keys rotate",
		Args:    noArgs,
	}, daemonCommand[[]api.NodeKeys]{
		request: ignoreArgs((*api.Client).Keys),
		render:  renderKeys,
	})
	rotate := bindDaemonCommand(&cobra.Command{
		Use:   "rotate",
		Short: "Rotate the cluster key",
		Long: `Replace the cluster key without interrupting service, for example after removing a host that had
the key. Each node receives the new key over the encrypted cluster connections and writes it to
its key_file.

All nodes and the witness must be reachable. If the rotation is interrupted, the cluster keeps
working; run the command again to finish it. Requires root.`,
		Example: "  quorate keys rotate",
		Args:    noArgs,
	}, daemonCommand[api.KeyRotated]{
		request: ignoreArgs((*api.Client).RotateKey),
		render: func(p *termui.Page, r api.KeyRotated) {
			p.Printf("all nodes use the new key %s; the old key %s is no longer accepted\n", r.Key, r.OldKey)
		},
	})
	c.AddCommand(rotate)
	return c
}

func renderKeys(p *termui.Page, all []api.NodeKeys) {
	rows := termui.NewTable("NODE", "PRIMARY", "SECONDARY", "")
	for _, n := range all {
		primary := "-"
		secondary := "-"
		if len(n.Keys) > 0 {
			primary = n.Keys[0]
			secondary = cmp.Or(humanize.Join(n.Keys[1:]), "-")
		}
		rows.Add(n.Node, primary, secondary, n.Problem)
	}
	p.AddTable(rows)
}
