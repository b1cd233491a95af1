package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/util/termui"
)

func newRemoveCommand() *cobra.Command {
	var req api.NodeRequest
	c := bindDaemonCommand(&cobra.Command{
		Use:   "remove NODE",
		Short: "Take a node out of the cluster for good",
		Long: "Take a node out of the cluster for good: one that is dead, or one that is drained. Its name and address are free\n" +
			"at once; its vote goes some seconds later, when the leases of before have run out. Its data_dir can never come\n" +
			"back: the host joins again, under the same name or another, when that is removed.\n\n" +
			"It is refused when too few of the voters that are left are heard, and when the node is alive and owns groups.\n" +
			"--force removes it all the same: in the first case nothing is held or decided until enough voters are back, in\n" +
			"the second clients wait while others take over. Two owners at once it does not risk. The last voter is never\n" +
			"removed.\n\n" +
			"With on_quorum_loss: hold a node that is not heard may still answer, and nobody waits for a node that was removed. So\n" +
			"switch its host off first, and say so with --stopped. One that is heard has to be drained first, also with --force.",
		Example:           "  quorate remove n3                # n3 is dead\n  quorate drain n3 && quorate remove n3",
		Args:              exactArgs(1, "a node"),
		ValidArgsFunction: completeArgs(completeNodes),
	}, daemonCommand[api.Removed]{
		request: func(ctx context.Context, client *api.Client, args []string) (api.Removed, error) {
			req.Node = args[0]
			return client.Remove(ctx, req)
		},
		render: func(p *termui.Page, r api.Removed) {
			fmt.Fprintf(p, "%s is removed: its name and address are free\n%s\n", r.Node, describeFaultTolerance(r.Voters))
		},
	})
	c.Flags().BoolVar(&req.Force, "force", false, "remove it whatever that costs in service, see above")
	c.Flags().BoolVar(&req.Stopped, "stopped", false, "it answers for nothing any more: its host is off, or runs with a new data_dir")
	return c
}

// describeFaultTolerance describes how many failures a cluster with n remaining voters can
// tolerate.
func describeFaultTolerance(n int) string {
	switch tolerated := (n - 1) / 2; {
	case n == 1:
		return "1 voter is left: nobody takes over when it fails; add two"
	case tolerated == 0:
		return fmt.Sprintf("%d voters are left: when either fails nothing is held any more; add one, which may be a witness", n)
	default:
		return fmt.Sprintf("%d voters are left: the cluster can lose %d", n, tolerated)
	}
}
