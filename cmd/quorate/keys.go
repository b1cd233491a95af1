package main

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/termui"
)

func newKeysCommand() *cobra.Command {
	c := bindDaemonCommand(&cobra.Command{
		Use:   "keys",
		Short: "Show which key each node has, or change the cluster's",
		Long: "Show which key each node has, by its fingerprint. On a good day that is the same one everywhere; while the key is\n" +
			"changed a node has two, sends by the first, and accepts both.",
		Example: "  quorate keys\n  quorate keys rotate",
		Args:    noArgs,
	}, daemonCommand[[]api.NodeKeys]{
		request: ignoreArgs((*api.Client).Keys),
		render:  renderKeys,
	})
	rotate := bindDaemonCommand(&cobra.Command{
		Use:   "rotate",
		Short: "Have the cluster go by a new key",
		Long: "Have the cluster go by a new key, while it serves: do it after a host has left that knew the old one. Every node gets\n" +
			"it over the connections between the nodes, and writes it to its key_file. All nodes must be there. If it stops\n" +
			"halfway the nodes still understand each other, and the next attempt finishes it. Only root may do it.",
		Example: "  quorate keys rotate",
		Args:    noArgs,
	}, daemonCommand[api.KeyRotated]{
		request: ignoreArgs((*api.Client).RotateKey),
		render: func(p *termui.Page, r api.KeyRotated) {
			fmt.Fprintf(p, "every node goes by the new key %s, and none accepts %s any more\n", r.Key, r.OldKey)
		},
	})
	c.AddCommand(rotate)
	return c
}

func renderKeys(p *termui.Page, all []api.NodeKeys) {
	rows := termui.NewTable("NODE", "SENDS BY", "ACCEPTS TOO", "")
	for _, n := range all {
		sends, accepts := "-", "-"
		if len(n.Keys) > 0 {
			sends, accepts = n.Keys[0], cmp.Or(humanize.Join(n.Keys[1:]), "-")
		}
		rows.Add(n.Node, sends, accepts, n.Problem)
	}
	p.AddTable(rows)
}
